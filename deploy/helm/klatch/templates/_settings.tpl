{{- /* The settings of all nodes. Those in the value "settings" take precedence. */}}
{{- define "klatch.settings" -}}
{{- $settings := dict
  "http" "0.0.0.0:7070"
  "admin" "0.0.0.0:7071"
  "gossip" "0.0.0.0:7946"
  "api-tokens" "/run/secrets/klatch/api_tokens"
  "drain-grace" "10s"
  "log.format" "json" }}
{{- $settings = merge $settings (include "klatch.storeSettings" . | fromYaml) }}
{{- if .Values.tls.existingSecret }}
{{- $_ := set $settings "tls.cert" "/run/secrets/tls/tls.crt" }}
{{- $_ := set $settings "tls.key" "/run/secrets/tls/tls.key" }}
{{- else }}
{{- $_ := set $settings "insecure" "http" }}
{{- end }}
{{- with .Values.backup }}
{{- if .every }}
{{- $_ := set $settings "backup.dir" (empty .existingClaim | ternary "/var/lib/klatch/backups" "/backup") }}
{{- $_ := set $settings "backup.every" .every }}
{{- $_ := set $settings "backup.keep" (int .keep) }}
{{- end }}
{{- end }}
{{- /* merge would ignore an empty value, such as insecure: "". */}}
{{- range $key, $value := include "klatch.givenSettings" . | fromYaml }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- toYaml $settings }}
{{- end }}

{{- /* The value "settings", with dotted keys in place of nested ones. */}}
{{- define "klatch.givenSettings" -}}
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
{{- toYaml $given }}
{{- end }}

{{- define "klatch.storeSettings" -}}
{{- if .Values.store.url }}
store.url: {{ quote .Values.store.url }}
{{- with .Values.store.user }}
store.user: {{ quote . }}
{{- end }}
{{- if .Values.store.passwordSecret.name }}
store.password-file: /run/secrets/store/password
{{- end }}
{{- else }}
store.url: cluster:/var/lib/klatch
join: {{ include "klatch.fullname" . }}-nodes
{{- if .Values.bootstrap.enabled }}
store.bootstrap:
  {{- range until (int .Values.bootstrap.expect) }}
  - {{ include "klatch.fullname" $ }}-{{ . }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The ports for applications and browsers, by name. */}}
{{- define "klatch.clientPorts" -}}
http: 7070
{{- range $name := list "proxy" "redis" }}
{{- with get (include "klatch.settings" $ | fromYaml) (printf "%s.listen" $name) }}
{{ $name }}: {{ regexFind "[0-9]+$" . }}
{{- end }}
{{- end }}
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
