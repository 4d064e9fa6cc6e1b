# Adds the Redis port to the nodes of compose.yaml.
#
#   docker compose --file deploy/compose.yaml --file deploy/compose.redis.yaml up --detach
#
# Each node listens on the port that it publishes, because cluster clients are told that port.
services:
  orlop-1:
    environment: {ORLOP_RESP_PORT: "6379"}
    ports: ["127.0.0.1:6379:6379"]

  orlop-2:
    environment: {ORLOP_RESP_PORT: "6380"}
    ports: ["127.0.0.1:6380:6380"]

  orlop-3:
    environment: {ORLOP_RESP_PORT: "6381"}
    ports: ["127.0.0.1:6381:6381"]
