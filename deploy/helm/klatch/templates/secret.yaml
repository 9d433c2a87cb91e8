{{- if not .Values.secret }}
{{- $present := (lookup "v1" "Secret" .Release.Namespace .Release.Name).data }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # the volumes are kept too, and their data is tied to this secret
data:
  {{- if $present }}
  {{- toYaml $present | nindent 2 }}
  {{- else }}
  {{- $admin := randAlphaNum 48 }}
  {{- $metrics := randAlphaNum 48 }}
  {{- $app := randAlphaNum 48 }}
  cluster_secret: {{ randBytes 32 | b64enc }}
  admin_token: {{ $admin | b64enc }}
  metrics_token: {{ $metrics | b64enc }}
  app_token: {{ $app | b64enc }}
  api_tokens: {{ printf "admin %s admin\nmetrics %s metrics\napp %s write\n" (sha256sum $admin) (sha256sum $metrics) (sha256sum $app) | b64enc }}
  {{- end }}
{{- end }}
