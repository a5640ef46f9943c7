# Enables every optional feature, and sets every other value, except those that would change all objects.
imagePullSecrets: [{name: registry}]
policy: {restrictExternalIPs: true, allowedExternalIPs: [192.0.2.1]}
remoteControl: {enabled: true}
metrics:
  podMonitor: {enabled: true}
  rules: {enabled: true}
  dashboard: {enabled: true, labels: {folder: routers}}
  networkPolicy:
    enabled: true
    from:
      - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
        podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}
      - ipBlock: {cidr: 10.0.0.0/8, except: [10.9.0.0/16]}
operator:
  replicas: 3
  image: {repository: registry.example/operator, tag: "1", pullPolicy: Always}
  services: {enabled: true}
  ownerLabels: {enabled: true}
  logFormat: json
  apiServer: {host: "2001:db8::1", port: 443}
  healthAddress: 0.0.0.0
  nodeSelector: {role: infra}
  affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: []}}
  priorityClassName: high
  podAnnotations: {a: b}
agents:
  image: {repository: registry.example/agent, tag: "1", pullPolicy: Always}
  logLevel: DEBUG
  logFormat: json
  apiServer: {host: "2001:db8::1", port: 443}
  nodeSelector: {role: router}
  affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: []}}
  priorityClass: {create: true, name: routers}
  maxUnavailable: 10%
  terminationGracePeriodSeconds: 60
  podAnnotations: {a: b}
  seLinuxOptions: {type: spc_t, level: s0}
  paths: {run: /run/x, state: /var/y, hooks: /etc/z}
  hostServices: {enabled: true, allow: [ssh, "openvpn@*"]}
  kubeSync: {healthPort: 9001, metricsAddress: "::", metricsPort: 9002}
