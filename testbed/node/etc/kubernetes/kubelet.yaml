apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
cgroupDriver: systemd
oomScoreAdj: 0  # without CAP_SYS_RESOURCE, OOM scores cannot be lowered
failSwapOn: false
address: 0.0.0.0
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: false}, webhook: {enabled: true}, x509: {clientCAFile: /etc/kubernetes/ca.crt}}
authorization: {mode: Webhook}
tlsCertFile: /etc/kubernetes/kubelet-serving.crt
tlsPrivateKeyFile: /etc/kubernetes/kubelet-serving.key
staticPodPath: /etc/kubernetes/manifests
fileCheckFrequency: 2s
resolvConf: /etc/resolv.conf
imageGCHighThresholdPercent: 100  # never delete images: they cannot be pulled again
evictionHard: {memory.available: 100Mi, nodefs.available: 1%, imagefs.available: 1%, nodefs.inodesFree: 1%}
nodeStatusUpdateFrequency: 5s
nodeLeaseDurationSeconds: 20  # renewed every 5 s; the controller manager's grace period is 20 s
runtimeRequestTimeout: 2m
serializeImagePulls: false
shutdownGracePeriod: 20s  # the kubelet delays a clean reboot until its pods have ended
shutdownGracePeriodCriticalPods: 5s
