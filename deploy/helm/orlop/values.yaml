# docs/operating/kubernetes.md explains these values. The chart creates no Secrets.

# Number of nodes. Lowering it decommissions the highest ones; 0 stops all and keeps the cluster.
replicaCount: 3
# Copies of each key, in total. A change migrates data, and restarts no node.
replicationFactor: 3

image:
  repository: orlop
  # By default the chart's appVersion.
  tag: ""
  # sha256:…; takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""
# Added to all objects and pods, except the volume claims. A change restarts the nodes.
commonLabels: {}
clusterDomain: cluster.local
# "::" where pods have IPv6 addresses.
listenAddress: 0.0.0.0

# Existing Secrets, and the key of the file in each. They may all be the same Secret.
secrets:
  # Required. Encrypts the traffic between nodes.
  clusterKey: {name: "", key: cluster-key}
  # An administrator's token. This, users, or config.jwt-issuer is required.
  authToken: {name: "", key: auth-token}
  # A file written by `orlop user`.
  users: {name: "", key: users.yaml}
  # Encrypts the volumes and the backups.
  dataKey: {name: "", key: data-key}
  # NAME=KEY lines for the clusters in config.remote that have another cluster key.
  remoteKeys: {name: "", key: remote-keys}

tls:
  # With false, tokens and data cross the network in plaintext.
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it.
  secretName: ""
  # none, optional or required. Client certificates are verified with the same ca.crt.
  clientAuth: none
  # With clientAuth required: a Secret with tls.crt and tls.key for probes, the Job and Prometheus.
  clientSecretName: ""

# Settings of the nodes, as in docs/reference/settings.md. A change restarts them one by one.
# `memory` defaults to two thirds of what resources.limits.memory has beyond 192 MiB, and `threads`
# to resources.requests.cpu, rounded up.
config:
  # Set here because Orlop's own default follows the memory limit, and a node does not load values
  # above its maximum. It limits a string or an element of a collection, such as one job of a queue.
  max-value: 1mb

# Memory that each node reserves for databases, together at most 60 % of `memory`. The mode is
# evict (the default), noeviction or volatile; see docs/guides/databases.md.
#   - {database: 1, size: 256Mi, mode: noeviction}
quotas: []

resources:
  requests:
    cpu: 1
  limits:
    # Required, and at least 384Mi, or 256Mi without persistence. The request defaults to it.
    memory: 1Gi

persistence:
  # Without volumes, the data lasts as long as one copy of it runs, and a lock's ttl is at most
  # 15 s.
  enabled: true
  # At least three times config.memory, plus 1.2 times config.tier, plus four data log files.
  size: 8Gi
  # false after growing the claims by hand, because `size` itself cannot change.
  checkSize: true
  # By default the cluster's default class.
  storageClass: ""
  annotations: {}

grpc:
  enabled: false
  port: 7702
thrift:
  enabled: false
  port: 7703
# The Redis protocol.
resp:
  enabled: false
  port: 6379
  # A second port for Redis Cluster clients, such as 6380, which redirects them to the pods.
  clusterPort: 0

service:
  type: ClusterIP
  # With the type LoadBalancer: the networks that it admits, such as 10.0.0.0/8.
  loadBalancerSourceRanges: []
  annotations: {}

# The time for a node to hand over its data in a scale-down. A restart takes a few seconds of it,
# and about one more for each million keys.
terminationGracePeriodSeconds: 600
# The time for Services to stop sending new connections before a node stops; 0 disables.
preStopSleepSeconds: 5
minReadySeconds: 10
updateStrategy:
  type: RollingUpdate

# Timing of the probes. A node responds to /livez also while it loads its data. A probe can wait for
# a script, which may run for 7.5 seconds by default.
startupProbe: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 60}
livenessProbe: {periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
readinessProbe: {periodSeconds: 5, timeoutSeconds: 10, failureThreshold: 2}

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# A constraint without a labelSelector gets that of the nodes. In production, use DoNotSchedule.
topologySpreadConstraints:
  - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}
  - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# Run before each node. One without a securityContext gets that below.
initContainers: []

# Both apply to the nodes and to the chart's Job, and meet the restricted Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

serviceAccount:
  create: true
  # By default the name of the StatefulSet.
  name: ""
  annotations: {}
rbac:
  create: true

networkPolicy:
  enabled: true
  # The peers that may connect, besides the nodes and the chart's Job. By default the pods of this
  # namespace; an empty list admits none.
  clients:
    - podSelector: {}
  # Further peers for port 7700 only, such as a Prometheus in another namespace.
  monitoring: []

serviceMonitor:
  enabled: false
  # Required: the API key of a user with the role monitor.
  tokenSecret: {name: "", key: api-key}
  interval: 15s
  labels: {}

prometheusRule:
  # The alerts cover every Orlop cluster that a Prometheus scrapes: enable them in one release.
  enabled: false
  # Where you publish docs/operating/runbook.md.
  runbookUrl: ""
  labels: {}

backup:
  # The nodes take the backups, to either s3Url or existingClaim.
  enabled: false
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # Such as s3://BUCKET/PATH?region=eu-west-1, or with ?endpoint=https://HOST.
  s3Url: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, unless the pods have a role.
  s3SecretName: ""
  # A PersistentVolumeClaim that all nodes mount, so it must be ReadWriteMany.
  existingClaim: ""
  # Number of files to keep.
  keep: 7
  activeDeadlineSeconds: 3600
  # These two are for the Job that applies replicationFactor. It uses this administrator's token or
  # API key if there is no secrets.authToken.
  tokenSecret: {name: "", key: api-key}
  resources:
    requests:
      cpu: 250m
    limits:
      memory: 512Mi
