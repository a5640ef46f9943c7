{{- /* If both pods can run on only one node, the budget blocks its drain forever. */}}
{{- $isWanted := or (include "vyos-cluster.operatorHasTwoNodes" .) (ne (toString .Values.operator.replicas) "auto") }}
{{- if and $isWanted (gt (include "vyos-cluster.operatorReplicas" . | int) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "vyos-cluster.operatorName" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "vyos-cluster.labels" (list . "operator") | nindent 4 }}
spec:
  maxUnavailable: 1
  # A pod that is not ready never blocks a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "vyos-cluster.selectorLabels" (list . "operator") | nindent 6 }}
{{- end }}
