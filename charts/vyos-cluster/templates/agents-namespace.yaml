{{- $names := list }}
{{- if .Values.agents.createNamespace }}
{{- $name := include "vyos-cluster.agentsNamespace" . }}
{{- /*
In a namespace that others use, the labels below would let all of them run privileged pods. Helm's own check of the
owner is not enough, because Flux and --take-ownership skip it. A namespace is meant for the agents if it has the
default name, the chart's label, or the annotation with which an administrator hands it over to this release.
*/}}
{{- with (lookup "v1" "Namespace" "" $name).metadata }}
{{- $ofChart := eq (dig "labels" "app.kubernetes.io/part-of" "" .) "vyos-cluster" }}
{{- $ofRelease := eq (dig "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
{{- if not (or (eq $name "vyos-cluster-agents") $ofChart $ofRelease) }}
{{- fail (printf "agents.namespace: %s already exists, and the chart would allow privileged pods in it; name a new namespace, or set agents.createNamespace=false" $name) }}
{{- end }}
{{- end }}
{{- /* In `helm template`, lookup finds nothing. These namespaces exist in every cluster. */}}
{{- if not (has $name (list "default" "kube-system" "kube-public")) }}
{{- $names = append $names $name }}
{{- end }}
{{- end }}
{{- /*
A namespace that this release has created stays in it, whatever the values are now. Otherwise, Helm would delete one
that lacks the annotation below.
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
