apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "vyos-cluster.agentName" . }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
rules:
  - apiGroups: [cluster.vyos.io]
    resources: [vyosclusters]
    verbs: [get, list, watch]
  # The ValidatingAdmissionPolicy restricts which parts of the status an agent can change.
  - apiGroups: [cluster.vyos.io]
    resources: [vyosclusters/status]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "vyos-cluster.agentName" . }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "vyos-cluster.agentName" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "vyos-cluster.agentName" . }}
    namespace: {{ include "vyos-cluster.agentsNamespace" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "vyos-cluster.agentName" . }}
  namespace: {{ include "vyos-cluster.agentsNamespace" . }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
rules:
  # Agents cannot read Secrets, because all agents share this account. The ConfigMap of each member has its heartbeat
  # keys, encrypted for that member.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, watch]
  # The vote of the Kubernetes API, for clusters with `quorum: Witness`, and the agent's own Lease. The
  # ValidatingAdmissionPolicy restricts what an agent can write.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [list, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "vyos-cluster.agentName" . }}
  namespace: {{ include "vyos-cluster.agentsNamespace" . }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "vyos-cluster.agentName" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "vyos-cluster.agentName" . }}
    namespace: {{ include "vyos-cluster.agentsNamespace" . }}
