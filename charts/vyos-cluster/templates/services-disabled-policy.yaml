{{- if and .Values.policy.enabled (not .Values.operator.services.enabled) }}
{{- $name := printf "%s-services-disabled" (include "vyos-cluster.fullname" .) }}
{{- $labels := include "vyos-cluster.labels" (list . "operator") }}
# kubectl and Helm print this warning to the author of a Service. The operator may create no Event in its namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [services]}
  validations:
    - expression: object.spec.?loadBalancerClass.orValue('') != 'cluster.vyos.io/vyoscluster'
      message: >-
        spec.loadBalancerClass: the operator may not give addresses to Services: ask the administrator to set the chart
        value operator.services.enabled=true
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Warn]
{{- end }}
