{{- /*
A Job lets the new image validate the new settings, before Helm or Argo CD changes anything else. Otherwise a rollout
would replace a working node with one that cannot start. helm rollback does not run it.

The Job mounts none of the nodes' volumes: a parent chart creates its Secrets only after the hooks, and a claim may be
attached to another host. So it runs serve --print-config, and not check config, which also reads the files that the
settings name. Every release has that flag, and it uses neither the network nor the store.
*/}}

{{- /* Parsing a store's URL reads its certificates, so the parameters that name files are left out. */}}
{{- define "klatch.checkedSettings" -}}
{{- $settings := include "klatch.settings" . | fromYaml }}
{{- $url := regexReplaceAll "[^?&=]+=(/|%2[Ff])[^&]*&?" (get $settings "store.url") "" | trimAll "?&" }}
{{- set $settings "store.url" $url | toYaml }}
{{- end }}

{{- define "klatch.checkPod" -}}
{{- $annotations := dict "checksum/settings" (include "klatch.checkedSettings" . | sha256sum) -}}
metadata: {{- include "klatch.sidecarFreeMetadata" (dict "root" . "component" "check" "annotations" $annotations) | nindent 2 }}
spec:
  {{- /* The chart's own account may not exist yet. Another one may hold the registry's credentials. */}}
  {{- if not .Values.serviceAccount.create }}
  serviceAccountName: {{ include "klatch.serviceAccount" . }}
  {{- end }}
  automountServiceAccountToken: false
  restartPolicy: Never
  {{- include "klatch.commandPodSpec" . | nindent 2 }}
  containers:
    - name: klatch
      {{- include "klatch.container" . | nindent 6 }}
      args: [serve, --print-config, --config, /etc/klatch/klatch.yaml]
      terminationMessagePolicy: FallbackToLogsOnError # puts the error in the pod's status
      env:
        {{- include "klatch.nodeEnv" . | nindent 8 }}
        {{- range deepCopy (.Values.extraEnv | default list) }}
        {{- with (.valueFrom).secretKeyRef | default (.valueFrom).configMapKeyRef }}
        {{- $_ := set . "optional" true }}
        {{- end }}
        {{- /* These variables can name the store's certificates too. */}}
        {{- if not (regexMatch "^(KLATCH_STORE|KLATCH_STORE_URL|PGSSL.*)$" .name) }}
        {{- list . | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
      {{- /* The Job has the nodes' limits, because the memory limit decides how large cache.max-bytes may be. */}}
      {{- $resources := include "klatch.commandResources" . | fromYaml }}
      resources: {{- set $resources "limits" ((.Values.resources).limits | default dict) | toYaml | nindent 8 }}
      volumeMounts:
        - {name: settings, mountPath: /etc/klatch}
  volumes:
    - name: settings
      configMap: {name: {{ include "klatch.fullname" . }}-check}
{{- end }}

{{- if .Values.checkSettings }}
{{- $name := printf "%s-check" (include "klatch.fullname" .) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  {{- include "klatch.hookMetadata" (dict "root" . "weight" -5) | nindent 2 }}
data:
  klatch.yaml: | {{- include "klatch.checkedSettings" . | nindent 4 }}
---
# Fails if a setting is invalid.
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* kubectl apply cannot change a Job's pod, so another pod needs another name. */}}
  name: {{ $name }}-{{ include "klatch.checkPod" . | sha256sum | trunc 8 }}
  namespace: {{ quote .Release.Namespace }}
  {{- include "klatch.hookMetadata" (dict "root" . "weight" -4) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 3600 # time to read the log of a failed check
  template: {{- include "klatch.checkPod" . | nindent 4 }}
{{- end }}
