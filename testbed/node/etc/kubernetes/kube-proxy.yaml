apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: iptables  # the default of Kubernetes
ipvs: {strictARP: true}  # for the test that changes the mode
clusterCIDR: @ALL_PODS@
hostnameOverride: @NODE@
oomScoreAdj: 0  # without CAP_SYS_RESOURCE, OOM scores cannot be lowered
clientConnection: {kubeconfig: /etc/kubernetes/kube-proxy.conf}
# These settings are read-only outside the machine's initial network namespace, so kube-proxy must not change them
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
