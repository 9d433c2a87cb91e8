# Number of nodes. Three tolerate one failure; five tolerate two. If unset, a new install has three and an upgrade keeps
# the current count.
replicas: null

# Both are required. There is no public image, and a default would replace yours on an upgrade that omits these values.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Node settings, as in klatch.yaml (see docs/reference/settings.md). The Service exposes the proxy and redis ports. For
# example:
#   proxy.listen: 0.0.0.0:8080
#   origin.url: http://shop
#   session.idle: 2h
settings: {}

# What a pod must be able to serve to be ready: sessions, or proxy. A proxy stays ready during an outage of the store.
# The default is proxy if proxy.listen is set.
role: ""

# An existing Secret with cluster_secret, api_tokens, admin_token, metrics_token and app_token (see
# docs/how-to/kubernetes.md). By default the chart generates one and keeps it. Set this if a tool such as Argo CD
# renders the chart, or every render will generate new secrets.
secret: ""

# A kubernetes.io/tls Secret with the nodes' certificate. Without it, they serve plain HTTP inside the cluster.
# With serviceMonitor, the Secret also needs ca.crt, and the certificate must cover the name RELEASE-nodes.
tls: ""

# An upgrade does not change existing volumes. If you raise the size, it prints the commands that grow them.
storage:
  size: 8Gi # a node holds up to 2 GiB of records and needs headroom for compaction
  class: "" # default: the cluster's default storage class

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
    memory: 2Gi # the node sizes its caches and buffers from this limit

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
