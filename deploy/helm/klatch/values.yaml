# The number of nodes. Three survive the loss of one, five that of two. If it is not set, an installation has three, and
# an upgrade keeps the current number.
replicas: null

# Both are required: there is no public image, and a default would replace yours in an upgrade without these values.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Settings of the nodes, as in klatch.yaml; docs/reference/settings.md lists them. The Service gets the ports of proxy and redis. For example:
#   proxy: 0.0.0.0:8080
#   origin: http://shop
#   session.idle: 2h
settings: {}

# A Secret with cluster_secret, api_tokens, admin_token, metrics_token and app_token, as docs/how-to/kubernetes.md makes it. By default the
# chart makes one, and keeps it. Name one if a tool such as Argo CD renders the chart: it would make new secrets each time.
secret: ""

# A Secret of the type kubernetes.io/tls with the certificate of the nodes. Without it, they use HTTP inside the cluster.
tls: ""

# An upgrade does not change existing volumes. If you raise the size, it prints the commands that grow them.
storage:
  size: 8Gi # a node has up to 2 GiB of records, and needs room to compact them
  class: "" # default: the one of the cluster

# Scheduled backups; see docs/how-to/kubernetes.md.
backup:
  every: "" # such as 24h; default: no backups
  keep: 7
  # A PersistentVolumeClaim with the access mode ReadWriteMany, which the nodes share. Without one, each node keeps its
  # own backups on its data volume, so storage.size needs room for them.
  claim: ""

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 2Gi # near.max-bytes and cache.max-bytes, twice because of Go's garbage collector, and the store

# Scheduling, as in a pod's spec.
nodeSelector: {}
tolerations: []
affinity: {}

# Added to the container's env and volumeMounts, and to the pod's volumes. For example:
#   extraEnv: [{name: KLATCH_STORE_KEY_FILE, value: /run/secrets/store/key}]
#   extraVolumes: [{name: store-key, secret: {secretName: klatch-store-key}}]
#   extraVolumeMounts: [{name: store-key, mountPath: /run/secrets/store, readOnly: true}]
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# For the Prometheus operator: a ServiceMonitor, and a PrometheusRule with the alerts.
serviceMonitor: false
