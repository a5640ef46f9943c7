# A health check by a script that runs in a pod on each router (docs/health-checks.md#a-script-in-a-pod).
apiVersion: v1
kind: ConfigMap
metadata:
  name: router-check
  namespace: default
data:
  check.sh: |
    # Exit with 0 if this router is healthy. Here: if it has an IPv4 default route.
    cut -f2 /proc/net/route | grep -qx 00000000
  server.py: |
    """Run check.sh for each request, and reply with 200 if it succeeds within 3 s."""
    import http.server, os, signal, socketserver, subprocess

    class Handler(http.server.BaseHTTPRequestHandler):
        timeout = 1

        def do_GET(self):
            with subprocess.Popen(["sh", "/check/check.sh"], start_new_session=True) as script:
                try:
                    script.wait(timeout=3)
                except subprocess.TimeoutExpired:
                    os.killpg(script.pid, signal.SIGKILL)
            self.send_response_only(200 if script.returncode == 0 else 503)
            self.end_headers()

    socketserver.TCPServer.allow_reuse_address = True
    socketserver.TCPServer(("127.0.0.1", 8694), Handler).serve_forever()
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: router-check
  namespace: default
spec:
  selector:
    matchLabels: {app: router-check}
  template:
    metadata:
      labels: {app: router-check}
    spec:
      hostNetwork: true            # the script sees the router's interfaces, routes and ports
      shareProcessNamespace: true  # the pause container reaps what the script leaves behind
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      # nodeSelector: {cluster.vyos.io/router: "true"}  # the same as that of the agents
      tolerations: [{operator: Exists}]
      containers:
        - name: check
          image: python:3.13-alpine
          command: [python3, /check/server.py]
          volumeMounts: [{name: check, mountPath: /check}]
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65534
            runAsGroup: 65534
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
      volumes:
        - name: check
          configMap: {name: router-check}
---
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: scripted
spec:
  interfaces: [eth0]
  keepaliveInterval: 500ms
  deadInterval: 3s
  preSharedSecret: {secretKeyRef: {name: scripted-psk, key: secret}}
  groups:
    - name: cluster
      primary: node1
      secondaries: [node2]
      services: [192.168.0.124/24/eth0]
      checks:
        - name: script
          http: {port: 8694, path: /}
          interval: 5s  # with fall: 3, a pod has at least 10 s to restart
          timeout: 4s
