{{- if .Values.store.url }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "klatch.fullname" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ int .Values.replicaCount }}
  {{- end }}
  selector:
    matchLabels: {{- include "klatch.selector" . | nindent 6 }}
  strategy:
    rollingUpdate: {maxUnavailable: 0}
  template: {{- include "klatch.nodePod" . | nindent 4 }}
{{- end }}
