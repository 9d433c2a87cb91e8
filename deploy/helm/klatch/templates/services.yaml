# Routes applications and browsers to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "klatch.labels" . | nindent 4 }}
spec:
  selector: {{- include "klatch.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 7070, targetPort: http}
    {{- range $name := list "proxy" "redis" }}
    {{- with get (include "klatch.settings" $ | fromYaml) (printf "%s.listen" $name) }}
    - {name: {{ $name }}, port: {{ regexFind "[0-9]+$" . }}, targetPort: {{ $name }}}
    {{- end }}
    {{- end }}
---
# Used for peer discovery, which must work before nodes are ready, and by Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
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
