# The shop of examples/express, as a client of the Helm release "klatch". See docs/operations/kubernetes.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      containers:
        - name: shop
          image: registry.example/shop:1.0
          env:
            - {name: KLATCH_NODES, value: "http://klatch:7070"}
            - {name: KLATCH_TOKEN_FILE, value: /run/klatch/app_token}
          volumeMounts:
            - {name: klatch, mountPath: /run/klatch, readOnly: true}
          readinessProbe:
            httpGet: {path: /readyz, port: 8080}
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
      volumes:
        - name: klatch # only the application's token and, with TLS, the CA's certificate
          projected:
            sources:
              - secret: {name: klatch, items: [{key: app_token, path: app_token}]}
              - secret: {name: klatch-tls, optional: true, items: [{key: ca.crt, path: ca.crt}]}
---
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  selector: {app: shop}
  ports:
    - port: 8080
