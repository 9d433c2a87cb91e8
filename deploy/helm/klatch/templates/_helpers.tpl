{{- define "klatch.selector" -}}
app.kubernetes.io/name: klatch
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "klatch.tag" -}}
{{- if kindIs "float64" .Values.image.tag }}{{ fail "image.tag must be quoted: YAML reads 1.10 as the number 1.1" }}{{ end -}}
{{ required "image.tag is not set; in an upgrade, pass all your values again, or use --reset-then-reuse-values" .Values.image.tag }}
{{- end }}

{{- define "klatch.labels" -}}
{{ include "klatch.selector" . }}
app.kubernetes.io/version: {{ include "klatch.tag" . | splitList "@" | first | quote }}
{{- end }}

{{- define "klatch.secret" -}}
{{ .Values.secret | default .Release.Name }}
{{- end }}

{{- define "klatch.scheme" -}}
{{ if .Values.tls }}https{{ else }}http{{ end }}
{{- end }}

{{- /* The path and port of the readiness probe. */}}
{{- define "klatch.readiness" -}}
{{- $settings := include "klatch.settings" . | fromYaml }}
{{- $hasProxy := not (empty (get $settings "proxy.listen")) }}
{{- $role := .Values.role | default (ternary "proxy" "sessions" $hasProxy) }}
{{- if eq $role "sessions" -}}
path: /readyz, port: admin
{{- else if and (eq $role "proxy") $hasProxy -}}
path: {{ printf "%s/readyz" (get $settings "probe-prefix") | quote }}, port: proxy
{{- else }}
{{- fail "role must be sessions or, with the setting proxy.listen, proxy" }}
{{- end }}
{{- end }}

{{- /* Settings shared by all nodes. User-supplied values take precedence. */}}
{{- define "klatch.settings" -}}
{{- $settings := dict
  "http" "0.0.0.0:7070"
  "admin" "0.0.0.0:7071"
  "gossip" "0.0.0.0:7946"
  "join" (printf "%s-nodes" .Release.Name)
  "store.url" "cluster:/var/lib/klatch"
  "api-tokens" "/run/secrets/klatch/api_tokens"
  "drain-grace" "10s"
  "log.format" "json" }}
{{- if .Values.tls }}
{{- $_ := set $settings "tls.cert" "/run/secrets/tls/tls.crt" }}
{{- $_ := set $settings "tls.key" "/run/secrets/tls/tls.key" }}
{{- else }}
{{- $_ := set $settings "insecure" "http" }}
{{- end }}
{{- with .Values.backup }}
{{- if .every }}
{{- $_ := set $settings "backup.dir" (ternary "/backup" "/var/lib/klatch/backups" (not (empty .claim))) }}
{{- $_ := set $settings "backup.every" .every }}
{{- $_ := set $settings "backup.keep" (int .keep) }}
{{- else if .claim }}
{{- fail "backup.claim does nothing without backup.every" }}
{{- end }}
{{- end }}
{{- /* Nested keys become dotted ones, so that they replace the values above. */}}
{{- $given := dict }}
{{- range $key, $value := .Values.settings }}
{{- if kindIs "map" $value }}
{{- range $name, $nested := $value }}
{{- $_ := set $given (printf "%s.%s" $key $name) $nested }}
{{- end }}
{{- else }}
{{- $_ := set $given $key $value }}
{{- end }}
{{- end }}
{{- toYaml (merge $given $settings) }}
{{- end }}
