# Generated from deploy/helm/klatch by: make kubernetes. See docs/operations/kubernetes.md.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # or a pod that cannot start would block the drain of its host
  selector:
    matchLabels:
      app.kubernetes.io/name: klatch
      app.kubernetes.io/instance: "klatch"
      app.kubernetes.io/component: nodes
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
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
    store.bootstrap:
    - klatch-0
    - klatch-1
    - klatch-2
    store.url: cluster:/var/lib/klatch
---
# Routes applications and browsers to ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: klatch
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/component: nodes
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
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/component: nodes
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
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
spec:
  replicas: 3
  serviceName: klatch-nodes
  selector:
    matchLabels:
      app.kubernetes.io/name: klatch
      app.kubernetes.io/instance: "klatch"
      app.kubernetes.io/component: nodes
  # Start all nodes in parallel, because readiness requires a quorum. Upgrades still roll one node at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  template:
    metadata:
      labels:
        app.kubernetes.io/component: nodes
        app.kubernetes.io/instance: klatch
        app.kubernetes.io/name: klatch
        app.kubernetes.io/version: dev
      annotations:
        checksum/settings: 2e8a9b1803bc322213f8786a5738daa06f8a65565150b056624e0ab1ff284e22
    spec:
      serviceAccountName: klatch
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      # After SIGTERM, a node keeps serving for drain-grace so that load balancers notice. It then has 10 s to finish
      # requests, 5 s to leave the cluster and 30 s to hand over the store.
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/component: nodes
                    app.kubernetes.io/instance: klatch
                    app.kubernetes.io/name: klatch
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: nodes
              app.kubernetes.io/instance: klatch
              app.kubernetes.io/name: klatch
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: klatch
          image: "klatch:dev"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args: [serve, --config, /etc/klatch/klatch.yaml]
          env: # also for the commands that you run with kubectl exec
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
            failureThreshold: 2
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTP}
            failureThreshold: 6
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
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
  # Kubernetes keeps the claims of removed pods. If a handover is cut short, the quorum depends on them.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: klatch-secret
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-3"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
---
# The Job can neither read nor change a Secret. Kubernetes cannot restrict "create" to one name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: klatch-secret
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-3"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: klatch-secret
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: klatch-secret}
subjects:
  - {kind: ServiceAccount, name: klatch-secret}
---
# Creates the Secret with random values, unless it exists.
apiVersion: batch/v1
kind: Job
metadata:
  name: klatch-secret-a2bd4a74
  labels:
    app.kubernetes.io/name: klatch
    app.kubernetes.io/instance: "klatch"
    app.kubernetes.io/version: "dev"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # Together, these also remove a Job whose image does not exist.
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 300
  template:
    metadata:
      labels:
        app.kubernetes.io/component: secret
        app.kubernetes.io/instance: klatch
        app.kubernetes.io/name: klatch
        app.kubernetes.io/version: dev
        kuma.io/sidecar-injection: disabled
        sidecar.istio.io/inject: "false"
      annotations:
        consul.hashicorp.com/connect-inject: "false"
        dapr.io/enabled: "false"
        linkerd.io/inject: disabled
        sidecar.istio.io/inject: "false"
        vault.hashicorp.com/agent-inject: "false"
    spec:
      serviceAccountName: klatch-secret
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: secret
          image: "klatch:dev"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args: [init, --kubernetes-secret, klatch]
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {cpu: 500m, memory: 128Mi}
