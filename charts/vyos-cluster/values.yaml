# Replaces the chart's name in the names of objects.
nameOverride: ""
# Replaces "<release>-<chart>" (or "<release>", if that already contains the chart's name) in the names of objects.
fullnameOverride: ""
# Names of Secrets with credentials for the image registry; they must exist in both namespaces.
imagePullSecrets: []
# Labels that are added to every object of this chart. They cannot replace the chart's own labels.
commonLabels: {}
# Render the hooks of `helm uninstall`. auto: not in `helm template`, whose users would apply them like other objects.
# With Argo CD, set true: it then clears the statuses when the application is deleted.
uninstallHooks: auto

crds:
  # Install the CustomResourceDefinition with the chart, and upgrade it with the chart.
  enabled: true
  # Keep the CustomResourceDefinition, and therefore every VyosCluster, when the chart is uninstalled.
  keep: true

policy:
  # Install ValidatingAdmissionPolicies that let each agent change only its own node's and groups' status, and only
  # the Leases of its own clusters. Another one warns about a Service that needs operator.services.enabled.
  enabled: true
  # Install a policy that rejects a Service with externalIPs and the TCP port of a VyosCluster (694). Such a Service could
  # intercept connection sync.
  externalIPs: true
  # On a gateway, a Service receives the clients' traffic to each of its externalIPs. Report one that is neither a shared
  # address nor allowed below, in the gateway's Degraded condition. The operator may then list and watch all Services.
  reportExternalIPs: true
  # Install a policy that rejects such externalIPs, unless the Service already has them. auto: only while a VyosCluster
  # is a gateway (docs/gateway-options.md). true: always.
  restrictExternalIPs: auto
  # Other IP addresses that Services may use as externalIPs.
  allowedExternalIPs: []

remoteControl:
  # Create a ClusterRole and a Role named <name>-agent-remote-control, which allow the commands force, drill,
  # explain, history and restart of `kubectl vyos-cluster`. No user is bound to them. Also create a
  # ValidatingAdmissionPolicy: users who may not create pods in the agents' namespace can then run only these commands
  # there.
  enabled: false

metrics:
  # Create PodMonitors for the agents and the operator. This needs the CRDs of the Prometheus Operator. It opens
  # agents.kubeSync.metricsPort on the nodes' own addresses, for everyone who can reach them.
  podMonitor: {enabled: false}
  # Create a PrometheusRule with the alerts of docs/monitoring.md. This needs the CRDs of the Prometheus Operator.
  rules: {enabled: false}
  dashboard:
    # Create a ConfigMap with a Grafana dashboard in the release's namespace.
    enabled: false
    # Labels by which Grafana's sidecar finds the ConfigMap. The sidecar must also watch the release's namespace.
    labels: {grafana_dashboard: "1"}
  networkPolicy:
    # Create a NetworkPolicy for the operator's pods. It cannot protect the agents, because they use the host's network
    # (see agents.kubeSync.metricsAddress).
    enabled: false
    # NetworkPolicyPeers that may reach the operator's health port. If empty, only the kubelet can.
    from: []

operator:
  # The number of pods. One is the leader, and the others are standbys. auto: 1 if Helm finds exactly one node, and
  # otherwise 2, with a PodDisruptionBudget only if it finds two nodes that can run them (docs/helm.md).
  replicas: auto
  image:
    # In a clone, the default is the name that `make images` uses. In a published chart, it is the published image.
    repository: localhost/vyos-cluster-operator
    # If empty, the appVersion of the chart.
    tag: ""
    # Pins the image, such as sha256:0123... The tag then has no effect. If empty, a published chart takes the digest
    # from its file digests.yaml, unless you change the repository or the tag.
    digest: ""
    # Always, IfNotPresent or Never.
    pullPolicy: IfNotPresent
  # Address or name of the API server, instead of its ClusterIP. Set it if the operator runs on the routers.
  apiServer: {host: "", port: 6443}
  services:
    # Assign shared addresses to Services of type LoadBalancer (docs/kubernetes-services.md). The operator may then read
    # all Services and Namespaces, write the Services' status, and create Events in all namespaces.
    enabled: false
  # For groups with labelOwner (docs/kubernetes-services.md).
  ownerLabels:
    # Let the operator patch Nodes, and install a ValidatingAdmissionPolicy that confines it to the labels
    # owner.cluster.vyos.io/*. Remove labelOwner from all groups before you turn this off, or their labels stay.
    enabled: false
  # Log format: text or json.
  logFormat: text
  # Address in the pod for /healthz, /readyz and /metrics. The kubelet must reach it. If empty, all addresses of the pod.
  healthAddress: ""
  # Port of /healthz, /readyz and /metrics in the pod.
  healthPort: 8080
  # Resources of each pod. With 1,000 clusters, the operator used 110 MiB.
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 384Mi}
  # Nodes that may run the operator. They need not be routers: failover works without the operator.
  nodeSelector: {}
  # Taints that the operator tolerates. With the default, a lost pod is replaced 10 s after its node is reported as lost,
  # instead of 5 min.
  tolerations:
    - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
    - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
  # Affinity of the operator's pods. If set, the chart only prefers different nodes for them, and does not require it.
  affinity: {}
  # Priority class of the operator's pods. If empty, none.
  priorityClassName: ""
  # Annotations of the operator's pods, and of the pods of `helm test` and `helm uninstall`. Turn off the injection of
  # sidecars here or in podLabels: these two commands fail if a sidecar never exits.
  podAnnotations: {}
  # Labels of the same pods. They cannot replace the chart's own labels.
  podLabels: {}

agents:
  # Namespace of the agents, their configurations and their keys. Its Pod Security level is "privileged", because agents
  # use the host's network. It must differ from the release's namespace, which has the users' pre-shared secrets:
  # privileged pods there could read them.
  namespace: vyos-cluster-agents
  # Create that namespace with the required labels. Helm never deletes it. If false, create and label one yourself, and
  # run nothing else in it (docs/platforms.md#pod-security-admission).
  createNamespace: true
  image:
    # In a clone, the default is the name that `make images` uses. In a published chart, it is the published image.
    repository: localhost/vyos-cluster-agent
    # If empty, the appVersion of the chart.
    tag: ""
    # Pins the image, such as sha256:0123... The tag then has no effect. If empty, a published chart takes the digest
    # from its file digests.yaml, unless you change the repository or the tag.
    digest: ""
    # Always, IfNotPresent or Never.
    pullPolicy: IfNotPresent
  # Address or name of the API server, as in the kubelet's kubeconfig. If the host is empty, agents use its ClusterIP,
  # and cannot report while the rules of kube-proxy are missing.
  apiServer: {host: "", port: 6443}
  # For routers that must boot without the API server.
  staticPods:
    # On Nodes with the label cluster.vyos.io/heartbeat=static, run only kube-sync. The kubelet must start the heartbeat
    # daemon there as a static pod, which needs no API server (docs/platforms.md).
    enabled: false
  # Log level: DEBUG, INFO, WARNING or ERROR.
  logLevel: INFO
  # Log format: text or json.
  logFormat: text
  # Nodes that run an agent; by default all Linux nodes. On a node that is not a member of a cluster, it does nothing.
  nodeSelector: {kubernetes.io/os: linux}
  # Taints that the agents tolerate. The default is all, so that a taint never stops a router.
  tolerations: [{operator: Exists}]
  # Affinity of the agents' pods.
  affinity: {}
  priorityClass:
    # Create a PriorityClass with this name and value, instead of using an existing one. This is for clusters in which a
    # quota restricts system-node-critical to kube-system.
    create: false
    # Priority class of the agents' pods.
    name: system-node-critical
    # Value of the created class. Kubernetes accepts at most 1000000000.
    value: 1000000000
  # Number or percentage of nodes that are upgraded at the same time, such as 1 or 10%.
  maxUnavailable: 1
  # Install a ValidatingAdmissionPolicy that makes a rollout wait before the last working member of a group. If false, a
  # rollout continues even if that interrupts clients (docs/operations.md).
  protectLastMember: true
  # Seconds that an agent has to hand over its groups before its pod is killed.
  terminationGracePeriodSeconds: 30
  # Annotations of the agents' pods.
  podAnnotations: {}
  # SELinux context of the agents' pods (user, role, type, level). If SELinux is enabled in the container runtime, set
  # {type: spc_t}: with the default type, agents cannot use the directories below or the node's D-Bus.
  seLinuxOptions: {}
  # Host services, such as `ssh` in a group. `hostServices: false` is short for `hostServices: {enabled: false}`.
  hostServices:
    # Let the daemon control the node's systemd. This is equivalent to root on each node that runs an agent. Host
    # services, hooks, checks with `exec` or `unit`, and `fence: Nftables` need it. If false, the condition Degraded names
    # this value for each of them except hooks, which just do not run.
    enabled: false
    # Units that groups may name: systemd unit names or globs, such as [ssh, "openvpn@*"]. "*" allows all units except
    # those that a node needs, such as kubelet, containerd, dbus, systemd-* and the network (docs/host-services.md). To
    # allow one of these, list its name without a wildcard.
    allow: ["*"]
  paths:
    # Directory on the node for the control socket.
    run: /run/vyos-cluster
    # Directory on the node for the last valid configuration and the epochs. It must survive a reboot.
    state: /var/lib/vyos-cluster
    # Directory on the node with the administrator's hooks (docs/host-services.md).
    hooks: /etc/vyos-cluster/hooks
    # Directory in which the node's systemd lists its running units. The daemon reads it to hand over at a reboot
    # (docs/install.md). "" omits the mount, for a node or an admission policy that does not allow it.
    systemdUnits: /run/systemd/units
  heartbeat:
    # Let the daemon use real-time scheduling (SCHED_RR), so that it sends heartbeats and renews leases in time on a busy
    # node. This needs the capability SYS_NICE. Kernels with CONFIG_RT_GROUP_SCHED do not allow it in a pod.
    realTime: true
    # The schema rejects a CPU limit: a throttled daemon sends heartbeats late, and loses its groups. With
    # connectionSync, request 96Mi. The sync process exits at 160 MiB, so that it cannot use up the daemon's memory.
    resources:
      requests: {cpu: 50m, memory: 32Mi}
      limits: {memory: 320Mi}
  kubeSync:
    # TCP port of /healthz, /readyz and /metrics on the node's loopback address.
    healthPort: 9694
    # Address on which other hosts can read /metrics, such as 0.0.0.0 for all IPv4 addresses. If empty: the node's own
    # address if metrics.podMonitor.enabled is true, otherwise none. Everyone who reaches this address can read the
    # metrics. Restrict it with the node's firewall; a NetworkPolicy has no effect on the host's network.
    metricsAddress: ""
    # TCP port of /metrics on that address.
    metricsPort: 9695
    resources:
      requests: {cpu: 10m, memory: 64Mi}
      limits: {memory: 128Mi}
