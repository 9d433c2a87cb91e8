# The Go shop of examples/shop. Each pod is a klatch node, so it needs no chart. See docs/operations/kubernetes.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: go-shop
spec:
  replicas: 2
  selector:
    matchLabels: {app: go-shop}
  template:
    metadata:
      labels: {app: go-shop}
    spec:
      containers:
        - name: shop
          image: registry.example/go-shop:1.0
          env:
            - {name: LISTEN, value: ":8080"}
            - name: DATABASE_URL
              valueFrom: {secretKeyRef: {name: go-shop, key: url}}
          readinessProbe:
            # With ?fallback, the pods stay in the Service during an outage of the store, for pages without a session.
            httpGet: {path: "/readyz?fallback", port: 8080}
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi} # the node sizes its caches from this limit
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
---
apiVersion: v1
kind: Service
metadata:
  name: go-shop
spec:
  selector: {app: go-shop}
  ports:
    - port: 8080
