{{- /* The installed StatefulSet. Empty on first install and under helm template. */}}
{{- $installed := (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name).spec | default dict }}
{{- $replicas := .Values.replicas }}
{{- if kindIs "invalid" $replicas }}
{{- $replicas = dig "replicas" 3 $installed }}
{{- end }}
{{- $current := int $installed.replicas }}
{{- if and (gt (int $replicas) 0) (gt (sub $current (int $replicas)) 1) }}
{{- fail (printf "replicas: going from %d to %d nodes at once can lose the quorum; remove one node at a time, see docs/how-to/kubernetes.md" $current (int $replicas)) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  replicas: {{ int $replicas }}
  serviceName: {{ .Release.Name }}-nodes
  selector:
    matchLabels: {{- include "klatch.selector" . | nindent 6 }}
  # Start all nodes in parallel, because readiness requires a quorum. Upgrades still roll one node at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  template:
    metadata:
      labels: {{- include "klatch.labels" . | nindent 8 }}
      annotations:
        checksum/settings: {{ include "klatch.settings" . | sha256sum }}
    spec:
      automountServiceAccountToken: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- range $name := list "nodeSelector" "tolerations" "affinity" }}
      {{- with get $.Values $name }}
      {{ $name }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # After SIGTERM, a node keeps serving for drain-grace so that load balancers notice. It then has 10 s to finish
      # requests, 5 s to leave the cluster and 30 s to hand over the store.
      {{- $drain := get (include "klatch.settings" . | fromYaml) "drain-grace" | toString }}
      terminationGracePeriodSeconds: {{ toDate "2006-01-02Z07:00" "1970-01-01Z" | mustDateModify $drain | unixEpoch | add 50 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "klatch.selector" . | nindent 14 }}
      containers:
        - name: klatch
          image: "{{ required "image.repository is not set; in an upgrade, pass all your values again, or use --reset-then-reuse-values" .Values.image.repository }}:{{ include "klatch.tag" . }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve, --config, /etc/klatch/klatch.yaml]
          env: # also used by the CLI: kubectl exec {{ .Release.Name }}-0 -- /klatch status
            - {name: KLATCH_SECRET_FILE, value: /run/secrets/klatch/cluster_secret}
            - {name: KLATCH_TOKEN_FILE, value: /run/secrets/klatch/admin_token}
            - name: KLATCH_ADVERTISE
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 7070}
            - {name: admin, containerPort: 7071}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            {{- range $name := list "proxy" "redis" }}
            {{- with get (include "klatch.settings" $ | fromYaml) (printf "%s.listen" $name) }}
            - {name: {{ $name }}, containerPort: {{ regexFind "[0-9]+$" . }}}
            {{- end }}
            {{- end }}
          readinessProbe:
            httpGet: { {{- include "klatch.readiness" . }}, scheme: {{ include "klatch.scheme" . | upper }}}
            periodSeconds: 2
            timeoutSeconds: 5 # an overloaded node is slow, but must stay in the Service
            failureThreshold: 2
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ include "klatch.scheme" . | upper }}}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/klatch}
            - {name: settings, mountPath: /etc/klatch}
            - {name: secret, mountPath: /run/secrets/klatch, readOnly: true}
            {{- if .Values.tls }}
            - {name: tls, mountPath: /run/secrets/tls, readOnly: true}
            {{- end }}
            {{- if (.Values.backup).claim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: settings
          configMap: {name: {{ .Release.Name }}}
        - name: secret
          secret: {secretName: {{ include "klatch.secret" . }}}
        {{- with .Values.tls }}
        - name: tls
          secret: {secretName: {{ . }}}
        {{- end }}
        {{- with (.Values.backup).claim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- /* Kubernetes rejects any change of the claim templates, so an upgrade keeps the installed size and class. */}}
  {{- $size := .Values.storage.size }}
  {{- $class := .Values.storage.class }}
  {{- range $installed.volumeClaimTemplates }}
  {{- $size = .spec.resources.requests.storage }}
  {{- $class = .spec.storageClassName }}
  {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $size }}
---
# Evict at most one klatch node at a time when Kubernetes nodes are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "klatch.selector" . | nindent 6 }}
