{{- if .Values.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "klatch.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: admin
      scheme: {{ include "klatch.scheme" . }}
      authorization:
        credentials: {name: {{ include "klatch.secret" . }}, key: metrics_token}
      {{- if .Values.tls }}
      tlsConfig:
        serverName: {{ .Release.Name }}-nodes # Prometheus connects to pod addresses, which no certificate names
        ca:
          secret: {name: {{ .Values.tls }}, key: ca.crt}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  {{- /* The operator names the job after the Service. */}}
  {{- $job := printf `job="%s-nodes",namespace="%s"` .Release.Name .Release.Namespace }}
  {{- .Files.Get "alerts.yml" | replace `job="klatch"` $job | trim | nindent 2 }}
{{- end }}
