{{- define "klatch.testSpec" -}}
serviceAccountName: {{ include "klatch.serviceAccount" . }}
automountServiceAccountToken: false
restartPolicy: OnFailure # the nodes may still be starting
activeDeadlineSeconds: 120
{{ include "klatch.commandPodSpec" . }}
containers:
  - name: test
    {{- include "klatch.container" . | nindent 4 }}
    args:
      - user
      - logout
      - klatch-helm-test
      - --tenant=default
      - --admin={{ include "klatch.scheme" . }}://{{ include "klatch.fullname" . }}:7070
      - --token-file=/run/secrets/klatch/app_token
      {{- if .Values.tls.existingSecret }}
      - --ca-file=/run/secrets/klatch/ca.crt
      {{- end }}
    resources: {{- include "klatch.commandResources" . | nindent 6 }}
    volumeMounts:
      - {name: secret, mountPath: /run/secrets/klatch, readOnly: true}
volumes:
  - name: secret
    projected:
      sources:
        - secret: {name: {{ include "klatch.secret" . }}, items: [{key: app_token, path: app_token}]}
        {{- with .Values.tls.existingSecret }}
        - secret: {name: {{ . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
{{- end }}

{{- /* The pod stays after the test, or helm test --logs would fail in Helm 3. */}}
{{- $hook := dict "helm.sh/hook" "test" }}
# Logs out a user who does not exist. Like an application's calls, that needs the Service, the token and the store.
apiVersion: v1
kind: Pod
metadata:
  {{- /* helm template also prints this pod, and kubectl apply cannot change it, so another spec needs another name. */}}
  name: {{ include "klatch.fullname" . }}-test-{{ include "klatch.testSpec" . | sha256sum | trunc 8 }}
  namespace: {{ quote .Release.Namespace }}
  {{- include "klatch.podMetadata" (dict "root" . "component" "test" "annotations" $hook) | nindent 2 }}
spec: {{- include "klatch.testSpec" . | nindent 2 }}
