{{- $ownerLabels := (.Values.operator.ownerLabels).enabled }}
{{- if and (include "vyos-cluster.uninstallHooks" .) (or $ownerLabels .Values.crds.keep (not .Values.crds.enabled)) }}
{{- /* `helm uninstall` runs this Job last. Without it, the VyosClusters would still say that they are available. */}}
{{- $name := printf "%s-uninstall" (include "vyos-cluster.fullname" .) }}
{{- /* Helm forgets the release even if the Job fails, so nothing would remove the Job and its permissions later. */}}
{{- $hook := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
{{- $meta := dict "name" $name "labels" (include "vyos-cluster.labels" (list . "uninstall") | fromYaml) "annotations" $hook }}
apiVersion: v1
kind: ServiceAccount
metadata:
  namespace: {{ .Release.Namespace }}
  {{- toYaml $meta | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- toYaml $meta | nindent 2 }}
rules:
  - apiGroups: [cluster.vyos.io]
    resources: [vyosclusters]
    verbs: [list]
  - apiGroups: [cluster.vyos.io]
    resources: [vyosclusters/status]
    verbs: [patch]
  - apiGroups: [apps]
    resources: [deployments]
    resourceNames: [{{ include "vyos-cluster.operatorName" . }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  {{- toYaml $meta | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
{{- if $ownerLabels }}
---
{{- include "vyos-cluster.ownerLabels" (list . $name $meta) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  namespace: {{ .Release.Namespace }}
  {{- toYaml (merge (dict "annotations" (dict "helm.sh/hook-weight" "1")) $meta) | nindent 2 }}
spec:
  # The work takes seconds. The rest is for an image pull, whose failure a Job cannot detect.
  activeDeadlineSeconds: 60
  template:
    metadata:
      {{- include "vyos-cluster.operatorPodMetadata" (list . "uninstall" dict) | nindent 6 }}
    spec:
      restartPolicy: OnFailure
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- range $field := list "nodeSelector" "tolerations" }}
      {{- with get $.Values.operator $field }}
      {{ $field }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: uninstall
          image: {{ include "vyos-cluster.image" (list . .Values.operator.image) }}
          # An image on the node is enough, so that an unreachable registry does not fail the uninstallation.
          imagePullPolicy: {{ .Values.operator.image.pullPolicy | replace "Always" "IfNotPresent" }}
          command: [python3, -I, -m, vyos_operator.helm_hooks.uninstall]
          env:
            - {name: OPERATOR_NAMESPACE, value: {{ .Release.Namespace | quote }}}
            - {name: OPERATOR_DEPLOYMENT, value: {{ include "vyos-cluster.operatorName" . | quote }}}
            {{- if $ownerLabels }}
            - {name: OWNER_LABELS, value: "true"}
            {{- end }}
          resources:
            {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
{{- end }}
