# docs/operations/kubernetes.md explains these values. values.schema.json rejects all others.

# The number of nodes. With the embedded store, three tolerate one failure, and five tolerate two.
replicaCount: 3

# The repository and the tag are required. There is no public image, and a default would replace yours on an upgrade
# that omits these values.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Objects are named RELEASE-klatch, or RELEASE if that contains "klatch". These replace "klatch", or the whole name.
nameOverride: ""
fullnameOverride: ""

# Node settings, as in klatch.yaml (see docs/reference/settings.md). The Service exposes the proxy and redis ports. For
# example:
#   proxy.listen: 0.0.0.0:8080
#   origin.url: http://shop
#   session.per-user: 20
settings: {}

# Before an installation or upgrade changes anything, a Job validates the settings with the new image.
checkSettings: true

# What a pod must be able to serve to be ready: sessions, or proxy. A proxy stays ready during an outage of the store.
# The default is proxy if proxy.listen is set.
role: ""

# A Secret with cluster_secret, api_tokens, admin_token, metrics_token and app_token. By default, a hook creates a
# random one with the name of the Service, unless that exists. The chart never changes or deletes either.
existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Without it, the nodes serve plain HTTP. Turning TLS on or off in a
  # running cluster fails requests, until all nodes and applications have restarted.
  existingSecret: ""

# With a URL, the nodes keep their data in that PostgreSQL, Couchbase or etcd, and run as a Deployment without
# persistent volumes. By default, they run as a StatefulSet with the embedded store.
store:
  url: ""
  user: ""
  passwordSecret: {name: "", key: password}
  # Mounted as /run/secrets/store/ca.crt, which the URL must name.
  caSecret: {name: "", key: ca.crt}

# Only with store.url. It replaces replicaCount.
autoscaling:
  enabled: false
  minReplicas: 2
  maxReplicas: 10
  targetCPUUtilizationPercentage: 80

# A new embedded store starts by itself once the first `expect` pods all run with empty volumes. A first installation
# with fewer replicas must lower that number. Raise it back to 3 when you add replicas, and never lower it again.
bootstrap:
  enabled: true
  expect: 3

# The volumes of the embedded store. Kubernetes rejects an upgrade that changes them; see "Growing the volumes".
persistence:
  size: 8Gi # a node holds up to 2 GiB of records and needs headroom for compaction
  storageClass: "" # default: the cluster's default storage class

recovery:
  # The pod, such as klatch-0, from whose volume to rebuild the embedded store; see "Recovering from lost volumes".
  pod: ""

# Scheduled backups.
backup:
  every: "" # such as 24h; default: no backups
  keep: 7
  # A PersistentVolumeClaim with the access mode ReadWriteMany, which the nodes share. It is required with store.url.
  # Without one, each node keeps its own backups on its data volume, so persistence.size needs room for them.
  existingClaim: ""

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 2Gi # the node sizes its caches and buffers from this limit

# The Service for applications. Turn on TLS before you expose it outside the cluster.
service:
  type: ClusterIP
  annotations: {}

# The nodes do not call the Kubernetes API, so their account has no permissions, and its token is not mounted.
serviceAccount:
  create: true
  name: "" # default: the name of the Service or, without create, "default"
  annotations: {}

# From here to tolerations, the values also apply to the pods of the hooks, of helm test and of a recovery.
podLabels: {}
podAnnotations: {}
priorityClassName: ""
# OpenShift assigns the IDs. Set runAsUser, runAsGroup and fsGroup to "" there.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
nodeSelector: {}
tolerations: []

# Unless you set podAntiAffinity, the nodes prefer different hosts.
affinity: {}
# A constraint without a labelSelector selects the nodes.
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway

# The timing of the probes. The chart chooses their paths.
readinessProbe:
  periodSeconds: 2
  timeoutSeconds: 5 # an overloaded node is slow, but must stay in the Service
  failureThreshold: 2
livenessProbe:
  initialDelaySeconds: 30
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1
  minAvailable: "" # if set, it replaces maxUnavailable

# Restricts who may connect to the nodes. Each list has the form of a NetworkPolicy's "from", but an empty one admits
# nobody.
networkPolicy:
  enabled: false
  # To the API, proxy and Redis ports. The default is all pods of the namespace.
  clients:
    - podSelector: {}
  # To the console and the metrics, such as Prometheus. kubectl exec and port-forward need no entry.
  admin: []
  # To the gossip port, besides the nodes themselves: Go programs that join the cluster.
  peers: []

# For the Prometheus Operator: a ServiceMonitor, and a PrometheusRule with the alerts.
serviceMonitor:
  enabled: false
  labels: {} # those by which your Prometheus selects both, such as release: prometheus

# Added to the nodes' env, volumes and volumeMounts. For example:
#   extraEnv: [{name: KLATCH_STORE_KEY_FILE, value: /run/secrets/encryption/key}]
#   extraVolumes: [{name: encryption, secret: {secretName: klatch-store-key}}]
#   extraVolumeMounts: [{name: encryption, mountPath: /run/secrets/encryption, readOnly: true}]
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
