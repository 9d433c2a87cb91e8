# Generated from deploy/helm/klatch by: make kubernetes. See docs/how-to/kubernetes.md.
---
# Evict at most one klatch node at a time when Kubernetes nodes are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: klatch
    app.kubernetes.io/version: "dev"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: klatch
      app.kubernetes.io/instance: klatch
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: klatch
    app.kubernetes.io/version: "dev"
data:
  klatch.yaml: |
    admin: 0.0.0.0:7071
    api-tokens: /run/secrets/klatch/api_tokens
    drain-grace: 10s
    gossip: 0.0.0.0:7946
    http: 0.0.0.0:7070
    insecure: http
    join: klatch-nodes
    log.format: json
    store.url: cluster:/var/lib/klatch
---
# Routes applications and browsers to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: klatch
    app.kubernetes.io/version: "dev"
spec:
  selector:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: klatch
  ports:
    - {name: http, port: 7070, targetPort: http}
---
# Used for peer discovery, which must work before nodes are ready, and by Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: klatch-nodes
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: klatch
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: klatch
  ports:
    - {name: admin, port: 7071, targetPort: admin}
    - {name: gossip, port: 7946, targetPort: gossip}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: klatch
    app.kubernetes.io/version: "dev"
spec:
  replicas: 3
  serviceName: klatch-nodes
  selector:
    matchLabels:
      app.kubernetes.io/name: klatch
      app.kubernetes.io/instance: klatch
  # Start all nodes in parallel, because readiness requires a quorum. Upgrades still roll one node at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  template:
    metadata:
      labels:
        app.kubernetes.io/name: klatch
        app.kubernetes.io/instance: klatch
        app.kubernetes.io/version: "dev"
      annotations:
        checksum/settings: 560116a1e818551dd520320d26d86844a7072c43435c044f35df13e16dbc5e8a
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # After SIGTERM, a node keeps serving for drain-grace so that load balancers notice. It then has 10 s to finish
      # requests, 5 s to leave the cluster and 30 s to hand over the store.
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: klatch
              app.kubernetes.io/instance: klatch
      containers:
        - name: klatch
          image: "klatch:dev"
          imagePullPolicy: IfNotPresent
          args: [serve, --config, /etc/klatch/klatch.yaml]
          env: # also used by the CLI: kubectl exec klatch-0 -- /klatch status
            - {name: KLATCH_SECRET_FILE, value: /run/secrets/klatch/cluster_secret}
            - {name: KLATCH_TOKEN_FILE, value: /run/secrets/klatch/admin_token}
            - name: KLATCH_ADVERTISE
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: http, containerPort: 7070}
            - {name: admin, containerPort: 7071}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 5 # an overloaded node is slow, but must stay in the Service
            failureThreshold: 2
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTP}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /var/lib/klatch}
            - {name: settings, mountPath: /etc/klatch}
            - {name: secret, mountPath: /run/secrets/klatch, readOnly: true}
      volumes:
        - name: settings
          configMap: {name: klatch}
        - name: secret
          secret: {secretName: klatch}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
