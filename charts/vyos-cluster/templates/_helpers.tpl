{{/* The name of the chart, for labels and object names. In a subchart, it is the alias, which may have capitals. */}}
{{- define "vyos-cluster.name" -}}
{{- default (.Chart.Name | lower | replace "_" "-") .Values.nameOverride | trunc 43 | trimSuffix "-" }}
{{- end }}

{{/* The prefix of all object names. At most 43 characters, so that the longest suffix fits into 63. */}}
{{- define "vyos-cluster.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride }}
{{- else if contains (include "vyos-cluster.name" .) .Release.Name }}
{{- .Release.Name | trunc 43 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name (include "vyos-cluster.name" .) | trunc 43 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "vyos-cluster.operatorName" -}}
{{ include "vyos-cluster.fullname" . }}-operator
{{- end }}

{{- define "vyos-cluster.agentName" -}}
{{ include "vyos-cluster.fullname" . }}-agent
{{- end }}

{{/* The agents' namespace. It is never the release's, because users who can create pods in a namespace can read its Secrets. */}}
{{- define "vyos-cluster.agentsNamespace" -}}
{{- if eq .Values.agents.namespace .Release.Namespace }}
{{- fail (printf "agents.namespace must not be the release's namespace (%s): it allows privileged pods, which could read the pre-shared secrets in the release's namespace; set another one, such as vyos-cluster-agents" .Release.Namespace) }}
{{- end }}
{{- .Values.agents.namespace }}
{{- end }}

{{/* "true" if heartbeat may control the node's systemd, otherwise "false". A boolean value is short for `enabled`. */}}
{{- define "vyos-cluster.hostServices" -}}
{{- if kindIs "bool" .Values.agents.hostServices }}
{{- .Values.agents.hostServices }}
{{- else }}
{{- .Values.agents.hostServices.enabled }}
{{- end }}
{{- end }}

{{/* The units that groups may name, separated by commas. */}}
{{- define "vyos-cluster.hostUnits" -}}
{{- if ne (include "vyos-cluster.hostServices" .) "true" }}
{{- else if kindIs "bool" .Values.agents.hostServices }}
{{- "*" }}
{{- else }}
{{- join "," .Values.agents.hostServices.allow }}
{{- end }}
{{- end }}

{{/* The selector labels of a component's pods. Call with (list . "component"). */}}
{{- define "vyos-cluster.selectorLabels" -}}
app.kubernetes.io/name: {{ include "vyos-cluster.name" (index . 0) | quote }}
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* All labels of a component's objects. Call with (list . "component"). */}}
{{- define "vyos-cluster.labels" -}}
{{- $root := index . 0 -}}
{{ include "vyos-cluster.selectorLabels" . }}
app.kubernetes.io/part-of: vyos-cluster
app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- with $root.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The labels of a component's pods. They have no version, so that an upgrade restarts only pods that change. */}}
{{- define "vyos-cluster.podLabels" -}}
{{ include "vyos-cluster.selectorLabels" . }}
app.kubernetes.io/part-of: vyos-cluster
{{- with (index . 0).Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/*
The labels and annotations of a pod with the operator's image. Hooks get those of the operator, because an injected
sidecar would keep them from ending. Call with (list . "component" annotations).
*/}}
{{- define "vyos-cluster.operatorPodMetadata" -}}
{{- $operator := (index . 0).Values.operator -}}
labels:
  {{- mergeOverwrite (include "vyos-cluster.podLabels" . | fromYaml) ($operator.podLabels | default dict) | toYaml | nindent 2 }}
{{- with merge dict (index . 2) ($operator.podAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The affinity of a DaemonSet: that of the values, and whether the Node has a static pod. Call with (list . static). */}}
{{- define "vyos-cluster.agentAffinity" -}}
{{- $agents := (index . 0).Values.agents }}
{{- $affinity := deepCopy ($agents.affinity | default dict) }}
{{- if $agents.staticPods.enabled }}
{{- $label := dict "key" "cluster.vyos.io/heartbeat" "operator" (ternary "In" "NotIn" (index . 1)) "values" (list "static") }}
{{- $terms := dig "nodeAffinity" "requiredDuringSchedulingIgnoredDuringExecution" "nodeSelectorTerms" (list dict) $affinity }}
{{- range $terms }}
{{- $_ := set . "matchExpressions" (append (.matchExpressions | default list) $label) }}
{{- end }}
{{- $_ := mergeOverwrite $affinity (dict "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms))) }}
{{- end }}
{{- toYaml $affinity }}
{{- end }}

{{/*
The image reference, repository:tag or repository:tag@digest. Call with (list . image).
A published chart has the file digests.yaml, which maps repository:tag of its own images to their digests.
*/}}
{{- define "vyos-cluster.image" -}}
{{- $root := index . 0 -}}
{{- $image := index . 1 -}}
{{- $version := $root.Chart.AppVersion -}}
{{- if and (regexMatch "-build[.][0-9a-f]{12}$" $image.tag) (not (hasPrefix (printf "%s-build." $version) $image.tag)) -}}
{{- fail (printf "image.tag %s is from `make install` of another version than %s; run `make install` again, or set repository and tag in operator.image and agents.image" $image.tag $version) -}}
{{- end -}}
{{- $name := printf "%s:%s" $image.repository (default $version $image.tag) -}}
{{- $digest := $image.digest | default (get ($root.Files.Get "digests.yaml" | fromYaml) $name) -}}
{{ list $name $digest | compact | join "@" | quote }}
{{- end }}

{{/* The variables that replace the API server's ClusterIP. Call with the value apiServer. */}}
{{- define "vyos-cluster.apiServerEnv" -}}
- {name: KUBERNETES_SERVICE_HOST, value: {{ .host | quote }}}
- {name: KUBERNETES_SERVICE_PORT, value: {{ .port | default 6443 | quote }}}
{{- end }}

{{/* The number of operator pods. Without access to the cluster, as in `helm template`, lookup finds no Node. */}}
{{- define "vyos-cluster.operatorReplicas" -}}
{{- if eq (toString .Values.operator.replicas) "auto" -}}
{{- (lookup "v1" "Node" "" "").items | default list | len | eq 1 | ternary 1 2 -}}
{{- else -}}
{{- .Values.operator.replicas -}}
{{- end -}}
{{- end -}}

{{/*
Not empty if Helm finds two Nodes that match the operator's nodeSelector and whose taints it tolerates. A Node that is
down or cordoned counts, because it is expected back. In `helm template`, lookup finds no Node.
*/}}
{{- define "vyos-cluster.operatorHasTwoNodes" -}}
{{- $operator := .Values.operator -}}
{{- $count := 0 -}}
{{- range $node := (lookup "v1" "Node" "" "").items -}}
  {{- $fits := true -}}
  {{- range $label, $value := $operator.nodeSelector -}}
    {{- $fits = and $fits (eq (dig "metadata" "labels" $label "<missing>" $node) (toString $value)) -}}
  {{- end -}}
  {{- range $taint := dig "spec" "taints" list $node -}}
    {{- $meansDown := has $taint.key (list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" "node.kubernetes.io/unschedulable") -}}
    {{- $isTolerated := or $meansDown (eq $taint.effect "PreferNoSchedule") -}}
    {{- range $operator.tolerations -}}
      {{- $keyMatches := or (not .key) (eq .key $taint.key) -}}
      {{- $valueMatches := or (eq (.operator | default "") "Exists") (eq (.value | default "") ($taint.value | default "")) -}}
      {{- $effectMatches := or (not .effect) (eq .effect $taint.effect) -}}
      {{- $isTolerated = or $isTolerated (and $keyMatches $valueMatches $effectMatches) -}}
    {{- end -}}
    {{- $fits = and $fits $isTolerated -}}
  {{- end -}}
  {{- if $fits -}}
    {{- $count = add1 $count -}}
  {{- end -}}
{{- end -}}
{{- if ge $count 2 -}}true{{- end -}}
{{- end -}}

{{/* Not empty if the hooks of `helm uninstall` are wanted. In `helm template`, lookup finds no namespace. */}}
{{- define "vyos-cluster.uninstallHooks" -}}
{{- if kindIs "bool" .Values.uninstallHooks -}}
{{- ternary "true" "" .Values.uninstallHooks -}}
{{- else if lookup "v1" "Namespace" "" "default" -}}
true
{{- end -}}
{{- end -}}
