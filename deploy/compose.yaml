# Three nodes with Prometheus and Grafana on one machine; see docs/operating/install.md.
#
#   docker build --tag orlop .
#   docker compose --file deploy/compose.yaml up --detach
name: orlop

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

# Never pulled: the plain name would select an image on Docker Hub that is not this project's.
x-image: &image
  image: orlop
  pull_policy: never

x-service: &service
  <<: *hardened
  restart: unless-stopped
  depends_on:
    secrets: {condition: service_completed_successfully}

x-node: &node
  <<: [*service, *image]
  # The node derives its item memory and buffers from this limit.
  mem_limit: 512m
  # A node allows itself drain-timeout, 26 s, and 20 s for each GiB of item memory.
  stop_grace_period: 2m

x-settings: &settings
  ORLOP_JOIN: orlop-1:7701,orlop-2:7711,orlop-3:7721
  ORLOP_DATA_DIR: /var/lib/orlop
  ORLOP_AUTH_TOKEN_FILE: /run/orlop/auth-token
  ORLOP_CLUSTER_KEY_FILE: /run/orlop/cluster-key
  ORLOP_USERS_FILE: /run/orlop/users.yaml
  # For clients on this machine. Each node listens on the port that it publishes, so the address
  # is also right inside its container. Remove this line if the clients are services of this file.
  ORLOP_ADVERTISE_CLIENT: 127.0.0.1
  # Requests stay on this machine, because all ports are published on loopback.
  ORLOP_ALLOW_PLAINTEXT: "true"

services:
  # Generates the secrets on the first start. It runs as root, which owns new volumes, and the
  # other services read their own volume through the group.
  secrets:
    <<: [*hardened, *image]
    user: "0:10001"
    network_mode: none
    entrypoint: [sh, /generate-secrets.sh, /secrets]
    healthcheck: {disable: true}
    volumes:
      - ./compose/generate-secrets.sh:/generate-secrets.sh:ro
      - node-secrets:/secrets/node
      - prometheus-secrets:/secrets/prometheus
      - grafana-secrets:/secrets/grafana

  orlop-1:
    <<: *node
    environment:
      <<: *settings
      ORLOP_NAME: orlop-1
      ORLOP_ADVERTISE: orlop-1
      ORLOP_PORT: "7700"
      ORLOP_URL: ws://127.0.0.1:7700
    ports: ["127.0.0.1:7700:7700"]
    volumes: ["node-secrets:/run/orlop:ro", "data-1:/var/lib/orlop"]

  orlop-2:
    <<: *node
    environment:
      <<: *settings
      ORLOP_NAME: orlop-2
      ORLOP_ADVERTISE: orlop-2
      ORLOP_PORT: "7710"
      ORLOP_URL: ws://127.0.0.1:7710
    ports: ["127.0.0.1:7710:7710"]
    volumes: ["node-secrets:/run/orlop:ro", "data-2:/var/lib/orlop"]

  orlop-3:
    <<: *node
    environment:
      <<: *settings
      ORLOP_NAME: orlop-3
      ORLOP_ADVERTISE: orlop-3
      ORLOP_PORT: "7720"
      ORLOP_URL: ws://127.0.0.1:7720
    ports: ["127.0.0.1:7720:7720"]
    volumes: ["node-secrets:/run/orlop:ro", "data-3:/var/lib/orlop"]

  prometheus:
    <<: *service
    image: docker.io/prom/prometheus:v3.5.0
    group_add: ["10001"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/prometheus/orlop/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus-secrets:/run/orlop:ro
      - prometheus-data:/prometheus

  grafana:
    <<: *service
    image: docker.io/grafana/grafana:12.3.1
    group_add: ["10001"]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/orlop/admin-password
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:3000:3000"]
    tmpfs: [/tmp]
    volumes:
      - ./compose/datasource.yml:/etc/grafana/provisioning/datasources/orlop.yml:ro
      - ./monitoring/grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ./monitoring/grafana/dashboards:/etc/grafana/dashboards/orlop:ro
      - grafana-secrets:/run/orlop:ro
      - grafana-data:/var/lib/grafana

volumes:
  data-1:
  data-2:
  data-3:
  node-secrets:
  prometheus-secrets:
  prometheus-data:
  grafana-secrets:
  grafana-data:
