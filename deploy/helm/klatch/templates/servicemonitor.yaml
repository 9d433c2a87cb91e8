{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "klatch.fullname" . }}
{{- $labels := merge (dict) .Values.serviceMonitor.labels (include "klatch.labels" . | fromYaml) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "klatch.selector" . | nindent 6 }}
  endpoints:
    - port: admin
      scheme: {{ include "klatch.scheme" . }}
      authorization:
        credentials: {name: {{ include "klatch.secret" . }}, key: metrics_token}
      {{- if .Values.tls.existingSecret }}
      tlsConfig:
        serverName: {{ $name }}-nodes # Prometheus connects to pod addresses, which no certificate names
        ca:
          secret: {name: {{ .Values.tls.existingSecret }}, key: ca.crt}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  {{- /* The operator names the job after the Service. */}}
  {{- $job := printf `job="%s-nodes",namespace="%s"` $name .Release.Namespace }}
  {{- .Files.Get "alerts.yml" | replace `job="klatch"` $job | trim | nindent 2 }}
{{- end }}
