{{- if dig "protectLastMember" true .Values.agents }}
{{- $name := printf "%s-rollout" (include "vyos-cluster.agentName" .) }}
{{- $agents := include "vyos-cluster.agentsNamespace" . }}
# The operator sets a condition on the pod of one working member of each group (docs/decisions/0019).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  # With Fail, an error in this policy could keep a pod forever.
  failurePolicy: Ignore
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ $agents | quote }}}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [pods]
  matchConditions:
    # Without --use-service-account-credentials, all controllers are one user. The garbage collectors and the namespace
    # controller then differ in their options.
    - name: daemonset-controller
      expression: >-
        request.userInfo.username in
          ['system:serviceaccount:kube-system:daemon-set-controller', 'system:kube-controller-manager'] &&
        !has(request.options.propagationPolicy) && request.options.?gracePeriodSeconds.orValue(1) != 0
  variables:
    - name: conditions
      expression: oldObject.status.?conditions.orValue([]).filter(c, c.status == 'True').map(c, c.type)
    # This does not depend on the operator, which may be down. One restart of the daemon does not end the protection.
    - name: broken
      expression: >-
        oldObject.status.phase in ['Failed', 'Succeeded'] ||
        oldObject.status.?containerStatuses.orValue([]).exists(c, c.name == 'heartbeat' && has(c.state.waiting) &&
          (c.state.waiting.reason == 'CrashLoopBackOff' ? c.restartCount > 1 : c.state.waiting.reason != 'ContainerCreating'))
  validations:
    - expression: >-
        !('cluster.vyos.io/Protected' in variables.conditions) || 'DisruptionTarget' in variables.conditions ||
        variables.broken
      messageExpression: >-
        'the agent on ' + string(oldObject.spec.nodeName) + ' is replaced once another member works with the new ' +
        'template: if this lasts, see the Degraded condition of its VyosClusters, and check that the operator runs'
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
