{{- if not .Values.store.url }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "klatch.fullname" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ include "klatch.fullname" . }}-nodes
  selector:
    matchLabels: {{- include "klatch.selector" . | nindent 6 }}
  # Start all nodes in parallel, because readiness requires a quorum. Upgrades still roll one node at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  template: {{- include "klatch.nodePod" . | nindent 4 }}
  # Kubernetes keeps the claims of removed pods. If a handover is cut short, the quorum depends on them.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
{{- end }}
