{{- if .Values.policy.externalIPs }}
{{- $name := printf "%s-external-ips" (include "vyos-cluster.fullname" .) }}
# With a member's address as an external IP, kube-proxy would send the streams of connection sync to a tenant's pod.
# Heartbeats need no such protection, because they bypass NAT. The policy is evaluated once for each VyosCluster.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  # With Fail, no Service at all could be written while the CustomResourceDefinition is missing.
  failurePolicy: Ignore
  paramKind: {apiVersion: cluster.vyos.io/v1alpha1, kind: VyosCluster}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [services]
  matchConditions:
    - name: external-ips
      expression: has(object.spec.externalIPs)
    # The finalizers of a deleted Service can always be removed. But kube-proxy serves it until then, so its spec counts.
    - name: not-finalizing
      expression: "!(oldObject != null && has(oldObject.metadata.deletionTimestamp) && object.spec == oldObject.spec)"
  validations:
    - expression: "!object.spec.ports.exists(p, p.protocol == 'TCP' && p.port == params.spec.port)"
      messageExpression: >-
        'spec.ports: the routers use TCP port ' + string(params.spec.port) + ': use another port, or no externalIPs'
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
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
