{{- if .Values.policy.restrictExternalIPs }}
{{- $name := printf "%s-allowed-external-ips" (include "vyos-cluster.fullname" .) }}
{{- $labels := include "vyos-cluster.labels" (list . "operator") }}
{{- $agents := include "vyos-cluster.agentsNamespace" . }}
# The operator annotates this with the shared addresses of all clusters, and with whether one of them is a gateway,
# because a policy sees one parameter at a time.
# It holds nothing secret. But once a binding with a ConfigMap is deleted, the API server no longer sees changes of
# ConfigMaps in any policy (kubernetes/kubernetes#130887). It always watches Secrets.
apiVersion: v1
kind: Secret
metadata:
  name: shared-addresses.cluster.vyos.io
  namespace: {{ $agents }}
  labels:
    {{- $labels | nindent 4 }}
---
# On a gateway, a Service receives the clients' traffic to each of its external IPs (CVE-2020-8554).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  # With Ignore, a list that exceeds the cost limit would be admitted.
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: Secret}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [services]
  matchConditions:
    - name: external-ips
      expression: has(object.spec.externalIPs)
    {{- if eq (toString .Values.policy.restrictExternalIPs) "auto" }}
    - name: gateway-exists
      expression: params.metadata.?annotations[?'cluster.vyos.io/gateway-exists'].orValue('') == 'true'
    {{- end }}
  variables:
    - name: shared
      expression: params.metadata.?annotations[?'cluster.vyos.io/shared-addresses'].orValue('').split(',')
    - name: listed
      expression: >-
        '{{ join "," .Values.policy.allowedExternalIPs }}'.split(',').map(a, isIP(a), string(ip(a)))
    - name: rejected
      expression: >-
        object.spec.externalIPs.filter(a,
          !(oldObject != null && has(oldObject.spec.externalIPs) && a in oldObject.spec.externalIPs) &&
          !(isIP(a) && (string(ip(a)) in variables.shared || string(ip(a)) in variables.listed)))
  validations:
    - expression: size(variables.rejected) == 0
      messageExpression: >-
        'spec.externalIPs: ' + string(variables.rejected[0]) + ' is not a shared address of a VyosCluster: use one, ' +
        'or ask the administrator to add it to the chart value policy.allowedExternalIPs'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  policyName: {{ $name }}
  paramRef:
    name: shared-addresses.cluster.vyos.io
    namespace: {{ $agents }}
    # With Deny, no Service at all could be written while the Secret is missing.
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
