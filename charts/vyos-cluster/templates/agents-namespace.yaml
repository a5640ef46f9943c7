{{- $names := list }}
{{- if .Values.agents.createNamespace }}
{{- $names = append $names (include "vyos-cluster.agentsNamespace" .) }}
{{- end }}
{{- /*
A namespace that this release has created stays in it, whatever the values are now. Otherwise, `helm rollback` to
a revision that has it would fail with "no Namespace with the name ... found".
*/}}
{{- if .Release.IsUpgrade }}
{{- range (lookup "v1" "Namespace" "" "").items }}
{{- $annotations := .metadata.annotations | default dict }}
{{- $sameName := eq (get $annotations "meta.helm.sh/release-name") $.Release.Name }}
{{- $sameNamespace := eq (get $annotations "meta.helm.sh/release-namespace") $.Release.Namespace }}
{{- $labels := .metadata.labels | default dict }}
{{- $ofChart := eq (get $labels "app.kubernetes.io/part-of") "vyos-cluster" }}
{{- $ofAgents := eq (get $labels "app.kubernetes.io/component") "agent" }}
{{- if and $sameName $sameNamespace $ofChart $ofAgents (not .metadata.deletionTimestamp) }}
{{- $names = append $names .metadata.name }}
{{- end }}
{{- end }}
{{- end }}
{{- range uniq $names }}
---
apiVersion: v1
kind: Namespace
metadata:
  name: {{ . }}
  {{- /* The pod of a node that is down would keep the namespace terminating, and the next installation would fail. */}}
  annotations: {helm.sh/resource-policy: keep}
  labels:
    {{- include "vyos-cluster.labels" (list $ "agent") | nindent 4 }}
    # The agents use the host's network and directories of the host.
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/warn: privileged
{{- end }}
