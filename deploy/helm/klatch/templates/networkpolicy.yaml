{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "klatch.fullname" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "klatch.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
      from:
        - podSelector:
            matchLabels: {{- include "klatch.selector" . | nindent 14 }}
        {{- with .Values.networkPolicy.peers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    - ports:
        {{- range include "klatch.clientPorts" . | fromYaml }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
      from:
        - podSelector:
            matchLabels:
              {{- include "klatch.releaseLabels" . | nindent 14 }}
              app.kubernetes.io/component: test
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.networkPolicy.admin }}
    - ports:
        - {port: 7071, protocol: TCP}
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
