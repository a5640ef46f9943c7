{{- if dig "protectLastMember" true .Values.agents }}
{{- $name := printf "%s-drain" (include "vyos-cluster.agentName" .) }}
# `kubectl drain` and `kubectl cordon` print this warning. The operator sets the label that selects the parameters.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes]}
  matchConditions:
    - name: cordon
      expression: object.spec.?unschedulable.orValue(false) && !oldObject.spec.?unschedulable.orValue(false)
  validations:
    - expression: params.spec.nodeName != object.metadata.name
      messageExpression: >-
        string(object.metadata.name) + ' is the last working member of a VyosCluster, so shutting it down ' +
        'interrupts clients: `kubectl get vyosclusters -o wide` shows why no other member can take over'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  policyName: {{ $name }}
  paramRef:
    namespace: {{ include "vyos-cluster.agentsNamespace" . | quote }}
    selector:
      matchLabels: {cluster.vyos.io/last-working-member: "true"}
    parameterNotFoundAction: Allow
  validationActions: [Warn]
{{- end }}
