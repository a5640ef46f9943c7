# Disables every feature that is enabled by default.
crds: {enabled: false}
policy: {enabled: false, externalIPs: false, reportExternalIPs: false, restrictExternalIPs: false}
operator:
  replicas: 1
  resources: {requests: null, limits: null}
  tolerations: []
agents:
  createNamespace: false
  protectLastMember: false
  nodeSelector: null
  tolerations: []
