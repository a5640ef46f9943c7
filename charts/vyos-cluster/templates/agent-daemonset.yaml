{{- /* With static pods, a second DaemonSet runs only kube-sync, on the Nodes that have the label. */}}
{{- range $heartbeat := ternary (list "daemonset" "static") (list "daemonset") .Values.agents.staticPods.enabled }}
{{- $static := eq $heartbeat "static" }}
{{- with $ }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "vyos-cluster.agentName" . }}{{ if $static }}-sync{{ end }}
  namespace: {{ include "vyos-cluster.agentsNamespace" . }}
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "vyos-cluster.selectorLabels" (list . "agent") | nindent 6 }}
      cluster.vyos.io/heartbeat: {{ $heartbeat }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: {{ .Values.agents.maxUnavailable }}
  template:
    metadata:
      labels:
        {{- include "vyos-cluster.podLabels" (list . "agent") | nindent 8 }}
        cluster.vyos.io/heartbeat: {{ $heartbeat }}
      annotations:
        kubectl.kubernetes.io/default-container: {{ ternary "kube-sync" "heartbeat" $static }}
        {{- with .Values.agents.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      hostNetwork: true
      serviceAccountName: {{ include "vyos-cluster.agentName" . }}
      # Only kube-sync mounts the token, from a volume (below).
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: {{ .Values.agents.priorityClass.name | quote }}
      terminationGracePeriodSeconds: {{ .Values.agents.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.agents.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.agents.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "vyos-cluster.agentAffinity" (list . $static) | fromYaml }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        seccompProfile: {type: RuntimeDefault}
        # Heartbeat has no CAP_CHOWN. With this group, it can give the control socket to kube-sync's group.
        supplementalGroups: [65532]
        {{- with .Values.agents.seLinuxOptions }}
        seLinuxOptions:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      containers:
        {{- if not $static }}
        # Heartbeat can change the host's network, and has no access to the API.
        - name: heartbeat
          image: {{ include "vyos-cluster.image" (list . .Values.agents.image) }}
          imagePullPolicy: {{ .Values.agents.image.pullPolicy }}
          command: [vyos-cluster-heartbeat]
          args:
            - --node=$(NODE_NAME)
            - --control={{ .Values.agents.paths.run }}/control.sock
            - --control-gid=65532
            - --state={{ .Values.agents.paths.state }}
            - --pod=$(POD_UID)
            - {{ printf "--host-services=%s" (include "vyos-cluster.hostUnits" .) | quote }}
            {{- if eq (include "vyos-cluster.hostServices" .) "true" }}
            - --hooks={{ .Values.agents.paths.hooks }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            - {name: LOG_LEVEL, value: {{ .Values.agents.logLevel | quote }}}
            - {name: LOG_FORMAT, value: {{ .Values.agents.logFormat | quote }}}
          # Restarts a daemon that hangs. Its guardian has already removed its addresses.
          livenessProbe:
            exec:
              command: [python3, -I, -m, vyos_agent.kube_sync.probe, {{ .Values.agents.paths.run }}/control.sock]
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          # Five minutes: on a busy node, a restart would make the start even slower.
          startupProbe:
            exec:
              command: [python3, -I, -m, vyos_agent.kube_sync.probe, {{ .Values.agents.paths.run }}/control.sock]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          resources:
            {{- toYaml .Values.agents.heartbeat.resources | nindent 12 }}
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              # NET_ADMIN: addresses, routes and conntrack. NET_RAW: ARP and ICMP. NET_BIND_SERVICE: port 694.
              # SYS_NICE: scheduling.
              add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE{{ if .Values.agents.heartbeat.realTime }}, SYS_NICE{{ end }}]
            {{- if eq (include "vyos-cluster.hostServices" .) "true" }}
            # The container runtime's default profile has no rule for D-Bus. On Ubuntu, it therefore blocks every call
            # to systemd. It would not protect the node: access to D-Bus is equivalent to root.
            appArmorProfile: {type: Unconfined}
            {{- end }}
          volumeMounts:
            - {name: run, mountPath: {{ .Values.agents.paths.run | quote }}}
            - {name: state, mountPath: {{ .Values.agents.paths.state | quote }}}
            {{- if .Values.agents.paths.systemdUnits }}
            # Shows when the node shuts down. Never mount its parent, which has sockets that are equivalent to root.
            - {name: systemd-units, mountPath: /run/systemd/units, readOnly: true}
            {{- end }}
            {{- if eq (include "vyos-cluster.hostServices" .) "true" }}
            # Mount the directory, not the socket, so that a new socket after a restart of dbus is visible. Access to it
            # is equivalent to root on the node.
            - {name: dbus, mountPath: /run/dbus, readOnly: true}
            # Heartbeat lists the hooks here; the node's systemd runs them.
            - {name: hooks, mountPath: {{ .Values.agents.paths.hooks | quote }}, readOnly: true}
            {{- end }}
        {{- end }}
        # kube-sync uses the API, and cannot change anything on the host.
        - name: kube-sync
          image: {{ include "vyos-cluster.image" (list . .Values.agents.image) }}
          imagePullPolicy: {{ .Values.agents.image.pullPolicy }}
          command: [vyos-cluster-kube-sync]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: AGENT_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- if (.Values.agents.apiServer).host }}
            {{- include "vyos-cluster.apiServerEnv" .Values.agents.apiServer | nindent 12 }}
            {{- end }}
            - {name: CONTROL_SOCKET, value: "{{ .Values.agents.paths.run }}/control.sock"}
            - {name: HEALTH_PORT, value: {{ .Values.agents.kubeSync.healthPort | quote }}}
            - {name: LOG_LEVEL, value: {{ .Values.agents.logLevel | quote }}}
            - {name: LOG_FORMAT, value: {{ .Values.agents.logFormat | quote }}}
            # The first list of a large cluster takes megabytes. Without these settings, glibc keeps most of that memory
            # (mallopt(3)).
            - {name: MALLOC_ARENA_MAX, value: "1"}
            - {name: MALLOC_TRIM_THRESHOLD_, value: "131072"}
            {{- if or .Values.metrics.podMonitor.enabled .Values.agents.kubeSync.metricsAddress }}
            {{- with .Values.agents.kubeSync.metricsAddress }}
            - {name: METRICS_ADDRESS, value: {{ . | quote }}}
            {{- else }}
            - name: METRICS_ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- end }}
            - {name: METRICS_PORT, value: {{ .Values.agents.kubeSync.metricsPort | quote }}}
          ports:
            - {name: metrics, containerPort: {{ .Values.agents.kubeSync.metricsPort }}}
            {{- end }}
          # The pod uses the host's network, so this is the host's loopback address. The kubelet can reach it; other
          # hosts cannot.
          startupProbe:
            httpGet: {host: 127.0.0.1, port: {{ .Values.agents.kubeSync.healthPort }}, path: /healthz}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {host: 127.0.0.1, port: {{ .Values.agents.kubeSync.healthPort }}, path: /healthz}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: {{ .Values.agents.kubeSync.healthPort }}, path: /readyz}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            {{- toYaml .Values.agents.kubeSync.resources | nindent 12 }}
          securityContext:
            runAsUser: 65532
            runAsGroup: 65532
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: run, mountPath: {{ .Values.agents.paths.run | quote }}, readOnly: true}
            - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - name: run
          hostPath: {path: {{ .Values.agents.paths.run | quote }}, type: DirectoryOrCreate}
        {{- if not $static }}
        - name: state
          hostPath: {path: {{ .Values.agents.paths.state | quote }}, type: DirectoryOrCreate}
        {{- with .Values.agents.paths.systemdUnits }}
        # A node without systemd gets an empty directory. Programs detect systemd by /run/systemd/system, not by this.
        - name: systemd-units
          hostPath: {path: {{ . | quote }}, type: DirectoryOrCreate}
        {{- end }}
        {{- if eq (include "vyos-cluster.hostServices" .) "true" }}
        - name: dbus
          hostPath: {path: /run/dbus, type: DirectoryOrCreate}
        - name: hooks
          hostPath: {path: {{ .Values.agents.paths.hooks | quote }}, type: DirectoryOrCreate}
        {{- end }}
        {{- end }}
        - name: token
          projected:
            sources:
              # The token is bound to this pod, and therefore to its node. The ValidatingAdmissionPolicy checks the
              # node.
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
{{- end }}
{{- end }}
