apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "klatch.fullname" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
data:
  klatch.yaml: | {{- include "klatch.settings" . | nindent 4 }}
