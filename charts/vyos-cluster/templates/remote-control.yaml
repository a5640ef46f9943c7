{{- if .Values.remoteControl.enabled }}
{{- $name := printf "%s-remote-control" (include "vyos-cluster.agentName" .) }}
{{- $namespace := include "vyos-cluster.agentsNamespace" . }}
# For finding the owner of a group. Bind this role with a ClusterRoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
rules:
  - apiGroups: [cluster.vyos.io]
    resources: [vyosclusters]
    verbs: [get, list]
---
# For commands to the agents. Bind this role with a RoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list]
  # An exec over WebSocket needs the verb get, others need create.
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [create, get]
---
# An exec in the heartbeat container could do everything that heartbeat can. Users who may create pods in this namespace
# can do that anyway, so the policy does not apply to them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ $namespace }}}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CONNECT]
        resources: [pods/exec]
  matchConditions:
    - name: not-who-rules-the-namespace
      expression: "!authorizer.group('').resource('pods').namespace({{ $namespace | squote }}).check('create').allowed()"
  validations:
    - expression: >-
        has(object.container) && object.container == 'heartbeat' && has(object.command) && object.command in
        ['report', 'status', 'force', 'history', 'restart'].map(op, ['python3', '-I', '-m', 'vyos_agent.control_client',
        {{ printf "%s/control.sock" .Values.agents.paths.run | squote }}, op, '-'])
      message: only the daemon's ops report, status, force, history and restart may be run here (kubectl vyos-cluster)
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
