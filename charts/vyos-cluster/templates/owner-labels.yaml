{{- /*
The permission to patch Nodes, and the policy that confines it, because RBAC cannot name labels.
Arguments: the chart's context, the name of a ServiceAccount, and the labels and annotations of the objects.
*/}}
{{- define "vyos-cluster.ownerLabels" }}
{{- $namespace := (index . 0).Release.Namespace }}
{{- $account := index . 1 }}
{{- $name := printf "%s-owner-labels" $account }}
{{- $meta := merge (dict "name" $name) (index . 2) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  {{- toYaml $meta | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [nodes]
  matchConditions:
    - name: this-account-only
      expression: request.userInfo.username == 'system:serviceaccount:{{ $namespace }}:{{ $account }}'
  variables:
    - name: before
      expression: oldObject.metadata.?labels.orValue({})
    - name: after
      expression: object.metadata.?labels.orValue({})
  validations:
    # The API server itself keeps the status and the other metadata. managedFields change with every label.
    - expression: >-
        object.spec == oldObject.spec &&
        {{- range list "annotations" "finalizers" "ownerReferences" "generateName" }}
        object.metadata.?{{ . }} == oldObject.metadata.?{{ . }} &&
        {{- end }}
        [variables.before, variables.after].all(labels, labels.all(key,
          key.startsWith('owner.cluster.vyos.io/') || variables.before[?key] == variables.after[?key]))
      message: this account may change nothing on a Node but the labels owner.cluster.vyos.io/*
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  {{- toYaml $meta | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- toYaml $meta | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  {{- toYaml $meta | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ $namespace }}}
{{- end }}
{{- if (.Values.operator.ownerLabels).enabled }}
{{- $labels := include "vyos-cluster.labels" (list . "operator") | fromYaml }}
{{- include "vyos-cluster.ownerLabels" (list . (include "vyos-cluster.operatorName" .) (dict "labels" $labels)) }}
{{- end }}
