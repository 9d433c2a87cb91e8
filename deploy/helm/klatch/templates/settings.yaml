apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "klatch.fullname" . }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
data:
  klatch.yaml: | {{- include "klatch.settings" . | nindent 4 }}
