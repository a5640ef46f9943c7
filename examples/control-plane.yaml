# One address for the API servers of three control-plane nodes. It is on a node whose API server is ready.
#
# The nodes need this address to reach Kubernetes, so they must run the daemon as a static pod (docs/platforms.md).
#
# Create the pre-shared secret once:
#   kubectl -n vyos-cluster create secret generic control-plane-psk --from-literal=secret="$(openssl rand -base64 24)"
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: control-plane
spec:
  interfaces: [eth0, eth1]  # with two, a broken link does not cause a second owner
  keepaliveInterval: 500ms
  deadInterval: 3s
  preSharedSecret:
    secretKeyRef: {name: control-plane-psk, key: secret}
  groups:
    - name: api
      primary: node1
      secondaries: [node2, node3]
      services:
        - 192.168.0.10/24/eth0
      checks:
        - name: ready
          http: {scheme: HTTPS, port: 6443, path: /readyz}
