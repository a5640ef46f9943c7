{{- if and (include "vyos-cluster.uninstallHooks" .) (eq (include "vyos-cluster.hostServices" .) "true") }}
{{- $name := printf "%s-uninstall-check" (include "vyos-cluster.fullname" .) }}
{{- $labels := include "vyos-cluster.labels" (list . "uninstall") }}
# `helm uninstall` first creates this empty ConfigMap. The policy below denies that while a unit such as ssh would stay
# stopped. A Job could check the same, but would block the uninstallation of a release whose image cannot be pulled.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "-1000"  # before the hooks of a parent chart delete anything
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  # With Fail, a missing CustomResourceDefinition would block all Secrets and ConfigMaps of the namespace.
  failurePolicy: Ignore
  paramKind: {apiVersion: cluster.vyos.io/v1alpha1, kind: VyosCluster}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps], resourceNames: [{{ $name }}]}
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [secrets, configmaps]}
  matchConditions:
    # Before the hook, Helm records the release as "uninstalling", which would block the next upgrade. So that is denied,
    # too. Helm ignores this error, also with --no-hooks.
    - name: helm-uninstall
      expression: >-
        request.operation == 'CREATE'
        ? request.options.?fieldManager.orValue('').contains('helm')
        : request.name.startsWith('sh.helm.release.v1.{{ .Release.Name }}.v') &&
          object.metadata.labels.status == 'uninstalling'
  variables:
    - name: affected
      expression: params.status.?nodes.orValue([]).filter(node, has(node.takenOver))
  validations:
    - expression: >-
        size(variables.affected) == 0 ||
        params.metadata.?annotations[?'cluster.vyos.io/allow-uninstall'].orValue('') == 'true'
      messageExpression: >-
        'nothing was uninstalled, because ' + string(variables.affected[0].takenOver.services) +
        ' would stay stopped on ' + variables.affected.map(node, string(node.name)).join(', ') +
        '. To let it run again, first remove it from the VyosCluster, or run `kubectl delete vyoscluster ' +
        string(params.metadata.name) + '`, and wait until it runs on every member. ' +
        'To uninstall anyway, first run `kubectl annotate vyoscluster ' +
        string(params.metadata.name) + ' cluster.vyos.io/allow-uninstall=true`, or use --no-hooks'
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
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
