{{- $name := printf "%s-test" (include "vyos-cluster.fullname" .) }}
{{- $labels := include "vyos-cluster.labels" (list . "test") }}
{{- $agents := include "vyos-cluster.agentsNamespace" . }}
{{- $daemonSets := list (include "vyos-cluster.agentName" .) }}
{{- if .Values.agents.staticPods.enabled }}
{{- $daemonSets = append $daemonSets (printf "%s-sync" (include "vyos-cluster.agentName" .)) }}
{{- end }}
{{- /* `helm test` creates this pod and prints its log. After a failure, the pod remains. */}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $first := merge (dict "helm.sh/hook-weight" "-1") $hook }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- toYaml $first | nindent 4 }}
automountServiceAccountToken: false
{{- range $place := list
  (dict "namespace" .Release.Namespace "resource" "deployments" "names" (list (include "vyos-cluster.operatorName" .)))
  (dict "namespace" $agents "resource" "daemonsets" "names" $daemonSets) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $place.namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- toYaml $first | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [{{ $place.resource }}]
    resourceNames: [{{ join ", " $place.names }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $place.namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- toYaml $first | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- $logged := merge (dict "helm.sh/hook-output-log-policy" "hook-succeeded,hook-failed") $hook }}
  {{- include "vyos-cluster.operatorPodMetadata" (list . "test" $logged) | nindent 2 }}
spec:
  restartPolicy: Never
  serviceAccountName: {{ $name }}
  automountServiceAccountToken: true
  enableServiceLinks: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.operator.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.operator.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.operator.affinity }}
  affinity:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: checkup
      image: {{ include "vyos-cluster.image" (list . .Values.operator.image) }}
      imagePullPolicy: {{ .Values.operator.image.pullPolicy }}
      command: [python3, -I, -m, vyos_operator.helm_hooks.checks]
      args:
        - --operator={{ .Release.Namespace }}/{{ include "vyos-cluster.operatorName" . }}
        {{- range $daemonSets }}
        - --agents={{ $agents }}/{{ . }}
        {{- end }}
      resources:
        {{- toYaml .Values.operator.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
