apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "vyos-cluster.operatorName" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "vyos-cluster.labels" (list . "operator") | nindent 4 }}
spec:
  # Only the holder of a Lease writes. The others are standbys.
  {{- $replicas := include "vyos-cluster.operatorReplicas" . | int }}
  replicas: {{ $replicas }}
  # Stop one pod before its replacement starts, so that the replacement finds a node without an operator.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels:
      {{- include "vyos-cluster.selectorLabels" (list . "operator") | nindent 6 }}
  template:
    metadata:
      {{- include "vyos-cluster.operatorPodMetadata" (list . "operator" dict) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "vyos-cluster.operatorName" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if gt $replicas 1 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          {{- /* The chart does not evaluate an affinity, which may leave only one of the nodes. */}}
          {{- if and (include "vyos-cluster.operatorHasTwoNodes" .) (not .Values.operator.affinity) }}
          # While only one node is up, the second pod stays Pending. Kubernetes would never move it back from there.
          whenUnsatisfiable: DoNotSchedule
          minDomains: 2
          nodeTaintsPolicy: Honor
          # Count each revision by itself, so that an upgrade can replace the pod on the only node that is up.
          matchLabelKeys: [pod-template-hash]
          {{- else }}
          # There may be only one suitable node. All pods then run there.
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector:
            matchLabels:
              {{- include "vyos-cluster.selectorLabels" (list . "operator") | nindent 14 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: {{ include "vyos-cluster.image" (list . .Values.operator.image) }}
          imagePullPolicy: {{ .Values.operator.image.pullPolicy }}
          command: [vyos-cluster-operator]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # The namespace of the users' pre-shared secrets.
            - name: OPERATOR_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: AGENT_NAMESPACE, value: {{ include "vyos-cluster.agentsNamespace" . | quote }}}
            - {name: AGENT_DAEMON_SET, value: {{ include "vyos-cluster.agentName" . | quote }}}
            {{- if (.Values.operator.apiServer).host }}
            {{- include "vyos-cluster.apiServerEnv" .Values.operator.apiServer | nindent 12 }}
            {{- end }}
            {{- with .Values.operator.healthAddress }}
            - {name: LIVENESS_ADDRESS, value: {{ . | quote }}}
            {{- end }}
            - {name: LIVENESS_PORT, value: {{ .Values.operator.healthPort | quote }}}
            - {name: LOG_FORMAT, value: {{ .Values.operator.logFormat | quote }}}
            {{- if .Values.operator.services.enabled }}
            - {name: SERVICES_ENABLED, value: "true"}
            {{- end }}
            {{- if (.Values.operator.ownerLabels).enabled }}
            - {name: OWNER_LABELS, value: "true"}
            {{- end }}
            {{- if dig "protectLastMember" true .Values.agents }}
            - {name: PROTECT_LAST_MEMBER, value: "true"}
            {{- end }}
            {{- if .Values.policy.reportExternalIPs }}
            - {name: REPORT_EXTERNAL_IPS, value: "true"}
            {{- end }}
            {{- with .Values.policy.allowedExternalIPs }}
            - {name: ALLOWED_EXTERNAL_IPS, value: {{ join "," . | quote }}}
            {{- end }}
          ports:
            - {name: health, containerPort: {{ .Values.operator.healthPort }}}
          # /healthz reports whether the watches are up to date. It also responds while the operator waits for the CRD.
          startupProbe:
            httpGet: {port: health, path: /healthz}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300  # on a busy node, a restart would make the start even slower
          livenessProbe:
            httpGet: {port: health, path: /healthz}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 3
          # Standbys are ready, too. An upgrade continues when the new pod could take over. No pod is ready without
          # the API server.
          readinessProbe:
            httpGet: {port: health, path: /readyz}
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
