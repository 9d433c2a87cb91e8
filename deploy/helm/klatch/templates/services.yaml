# Routes applications and browsers to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "klatch.fullname" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "klatch.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "klatch.clientPorts" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
---
# Used for peer discovery, which must work before nodes are ready, and by Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "klatch.fullname" . }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "klatch.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "klatch.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 7071, targetPort: admin}
    - {name: gossip, port: 7946, targetPort: gossip}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
