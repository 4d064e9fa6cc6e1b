# Production settings. To try them in a clone:
#
#   npx orlop cert dev --dir secrets
#   npx orlop user add app --role writer --users-file secrets/users.yaml > secrets/app.key
#   npx orlop serve --config examples/config/prod.yaml
#
# npx does not forward SIGTERM, so a supervisor should run node_modules/.bin/orlop directly.
#
# Commented-out keys show defaults or examples. Precedence: flags, then environment variables
# (ORLOP_MEMORY), then this file, then defaults. `orlop config --config examples/config/prod.yaml`
# shows the effective values and their origins. Unknown keys are rejected.

# ---- Network ------------------------------------------------------------------------------------
# 0.0.0.0 accepts connections from other machines, and requires authentication and TLS.
host: 127.0.0.1
port: 7700

# gRPC and Thrift are off without a port. They use the same address, TLS, users and firewall.
# grpc-port: 7702
# thrift-port: 7703

# The Redis protocol, likewise. The second port redirects Redis Cluster clients.
# resp-port: 6379
# resp-cluster-port: 6380

# In a cluster, an MSET or a transaction of plain writes and expiries may span slots, and runs slot
# by slot (writes). So may any transaction, without isolation (split), or none of them (refuse).
resp-cross-slot: writes

# Reads on that port use the master's copy, or one on this node or in its zone (local).
resp-reads: master

# I/O threads. Default: the number of CPUs minus one, at least one.
# threads: 3

# auto uses uWebSockets.js if it loads and Node's sockets otherwise; native requires it.
listener: auto

# ---- Security (docs/operating/security.md) ------------------------------------------------------
# These files are reloaded when they change. Use certificates from your own CA.
tls-cert: secrets/server.pem
tls-key: secrets/server-key.pem
tls-ca: secrets/ca.pem
tls-client-auth: optional
# allow-plaintext: false

users-file: secrets/users.yaml
firewall-file: examples/config/firewall.yaml

# Name your identity provider here, or delete these lines if you have none.
jwt-issuer: https://login.invalid/
jwt-audience: orlop
# jwt-client-ids: shop,billing
jwt-jwks-url: https://login.invalid/.well-known/jwks.json
jwt-algorithms: RS256
jwt-roles-claim: roles
# jwt-key-file: secrets/jwt.pem

# One administrator, without a users file. Never put the token itself in this file.
# auth-token-file: /run/secrets/orlop

# ---- Memory -------------------------------------------------------------------------------------
# Memory for items and the hash table, fixed at startup. Default: a quarter of the machine's memory
# (or the container limit), at most 1gb. The process needs about 25% more than this.
memory: 1gb

# Memory for the whole process. Set it only if the node cannot see the limit of its container.
# memory-limit: 2gb

# Memory above about 4gb is divided into several arenas; 0 uses as few as possible. Keys with the
# same hash tag (`{user:7}:cart`) share an arena.
# arenas: 0

# Typical size of a key and its value plus 35 bytes, up to 2kb. It sizes the hash table.
# item-size: 208b

# Eviction policy. s3fifo keeps items that are read repeatedly and resists scans.
policy: s3fifo

# Reads after which s3fifo promotes an item to its main pool: 1 to 3.
# promotion: 1

# Estimate the hit ratio at other memory sizes, which takes up to 8mb.
# hit-ratio-curve: true

# Memory reserved for databases, so that a flood in one does not evict the others.
# quota: 1=256mb,2=128mb:noeviction

# Maximum value size. Each thread reserves buffers for about six such values.
max-value: 16mb

# ---- Persistence --------------------------------------------------------------------------------
# With a data directory, every write is appended to a data log and replayed at startup.
# data-dir: /var/lib/orlop

# Without one, strong keys, locks and durable databases are kept here, or refused if that fails.
# state-dir: ~/.local/state/orlop
# false keeps strong keys and durable databases only in memory.
# keep-state: true
# false lets a node on loopback or with data-dir grant locks without a record of earlier ones.
# lock-grace: true

# always: writes are on disk before they are acknowledged. everysec: a power failure loses about one
# second at most. never: the operating system decides when to flush.
fsync: everysec

# refuse: a node with a full disk rejects writes. continue: it discards its data log, and caches in
# memory only until it is restarted.
# on-disk-full: refuse

# Size at which a data log file is rotated.
# data-file-size: 64mb

# Key file for encrypting the data log (openssl rand -base64 32). The first key encrypts new data.
# data-key-file: /run/secrets/orlop-data

# Keep evicted values of 256 bytes or more readable on disk, up to this size.
# tier: ssd:100gb

# ---- Backups ------------------------------------------------------------------------------------
# An existing folder, or s3://BUCKET/PATH. Without it, the cluster takes no backups by itself.
# backup-target: /var/backups/orlop

# The schedule is a cron expression, by default "0 3 * * *".
# backup-schedule: "@daily"
# backup-time-zone: UTC
# backup-keep: 7
# backup-timeout: 1h

# ---- Cluster ------------------------------------------------------------------------------------
# Seed nodes, by gossip port; the list may include this node. The file and DNS names are re-read
# periodically.
# cluster: orlop
# join: 10.0.0.1:7701,10.0.0.2:7701,10.0.0.3:7701
# join-file: /etc/orlop/nodes
# join-dns: 10.0.0.53

# The provider of seeds: static, file, dns, consul, kubernetes or multicast.
# discovery: consul

# kubernetes-service: orlop-headless
# kubernetes-namespace: cache
# kubernetes-statefulset: orlop
# kubernetes-account-dir: /var/run/secrets/kubernetes.io/serviceaccount

# Prefer ORLOP_CONSUL_TOKEN or a file to a token in this file.
# consul-url: https://127.0.0.1:8501
# consul-service: orlop
# consul-token-file: /run/secrets/orlop-consul
# consul-ca: /etc/consul.d/consul-agent-ca.pem

# multicast-group: 239.255.77.1:7699
# multicast-interface: eth0

# The name must be unique and stable across restarts. Default: host name and port.
# name: node-1
# gossip-port: 7701

# Where other nodes and clients reach this node, if not where it listens: HOST or HOST:PORT.
# advertise: 10.0.0.1
# advertise-gossip-port: 7701
# advertise-client: cache-1.example.com:7700

# Failure domain, and relative share of the data (0 stores none).
# zone: rack-1
# weight: 1

# For nodes that find each other through one DNS name or a discovery provider: they form a cluster
# once this many are present. Use the initial number of nodes. A member of a cluster ignores it.
# bootstrap-expect: 3

# Bootstrap settings: the node that bootstraps the cluster sets them, and joining nodes adopt them.
# replicas is the replication factor: copies of each key in total, limited by the number of nodes.
# replicas: 3
# strategy: multi-master
# partitioner: hash

# Databases whose keys all have one master, so that scripts and transactions need no hash tags.
# all, none or a list, for a new cluster. By default all if resp-port is the only Redis port.
# unsharded-databases: 0,2

# The level of requests that name none, such as those of Redis clients: one, quorum or all.
# consistency: one

# The owner that runs a request: the key's master, or the nearest, which may be stale.
# routing: master

# The number of Raft groups for strong keys and locks, fixed at bootstrap, and their total memory.
# Default: 64mb, or less if memory is short.
# strong-shards: 8
# strong-memory: 64mb

# The cluster version of a new cluster. Default: the highest that this release supports.
# initial-cluster-version: 3

# How long a node may be silent without being declared dead. Raise it on machines that stall.
# failure-timeout: 2s

# With `continue`, a node that reaches no majority still edits counters and collections. Its old
# copy may then replace the newer one of the other side.
# on-lost-majority: refuse

# How long a node may be down before its data is reassigned, and the percentage above its fair
# share at which the status warns of a node.
# replace-after: 10m
# rebalance-threshold: 10

# Maximum bytes per second that this node receives during migration.
# rebalance-rate: 32mb

# Size of keys and values at which a range is split automatically; 0 disables.
# split-size: 64mb

# Requests per second at which a hot range is split automatically; 0 disables.
# split-rate: 1000

# Maximum clock skew. A node whose clock differs more from the others rejects writes.
# max-skew: 500ms

# With users or beyond loopback, a cluster needs a key. The file is reloaded when it
# changes and may hold two keys during rotation. Alternatively set ORLOP_CLUSTER_KEY; never put the
# key in this file:
#   openssl rand -base64 32 > /run/secrets/orlop-cluster
# cluster-key-file: /run/secrets/orlop-cluster

# Clusters in other regions to replicate with, as NAME=URL,... (docs/operating/regions.md). The file
# holds one NAME=KEY per line, for each remote cluster whose cluster key differs from this one's.
# remote: us=wss://us-1.example.com:7700,wss://us-2.example.com:7700
# remote-key-file: /run/secrets/orlop-remotes

# ---- Limits -------------------------------------------------------------------------------------
# Further connections are rejected. Each needs a file descriptor: see `ulimit -n`.
max-connections: 16384

# Per-connection limits on queued requests and unread responses. Default: 32mb, or less if memory is
# short; at least twice max-value.
# max-pipelined: 32mb
# max-backpressure: 32mb

# The work that one request may do. A unit is about a microsecond of CPU time.
max-work: 1000000

# How long a partial frame or an unread reply may make no progress.
frame-timeout: 30s

# How long an idle HTTP connection stays open. Keep it above a load balancer's idle timeout.
http-idle-timeout: 620s

# An I/O thread that does not respond for this long fails /livez and /readyz.
thread-timeout: 15s

# How long SIGTERM waits for in-flight requests. Keep it well below your supervisor's kill timeout
# (10 s for Docker, 30 s for Kubernetes).
drain-timeout: 5s

# Requests that take at least this long enter the slow log (orlop slowlog).
slowlog-threshold: 10ms

# Publishes keyspace events, as in Redis: Ex for expired keys, KEA for all. Off by default.
# notify-keyspace-events: Ex

# Web pages of these origins may use the REST API (CORS). Off by default.
# cors-origins: https://app.example.com,https://admin.example.com

# ---- Logging ------------------------------------------------------------------------------------
# JSON lines. Keys and values are never logged.
log-level: info
log-format: json

# Any number of outputs can be on. One that is down or slow drops lines, and never blocks the node.
log-stdout: true

# A file that is rotated by size. Its directory must exist.
# log-file: /var/log/orlop/orlop.log
# log-file-size: 64mb
# log-file-keep: 5

# A syslog server, over udp:// or tcp://.
# log-syslog: tcp://127.0.0.1:514

# Grafana Loki. The token is a bearer token, or the password of log-loki-user.
# log-loki: https://loki.example.com
# log-loki-tenant: shop
# log-loki-user: orlop
# log-loki-token-file: /etc/orlop/loki-token
