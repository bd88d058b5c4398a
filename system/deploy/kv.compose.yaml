# Three nodes of the key-value store:
#
#   docker compose -f system/deploy/kv.compose.yaml up --build
#   docker compose -f system/deploy/kv.compose.yaml exec kv1 kvctl put greeting hello
#   curl -L http://localhost:8081/kv/greeting
#
# Nodes advertise the loopback addresses that clients on the host use, and reach each other on a private network
# through KV_DETOURS. kvctl inside a container reaches any node by name, and that node forwards its writes.
name: queuebench-kv

x-node: &node
  build: { context: ../.., dockerfile: system/deploy/Dockerfile, target: kv }
  image: localhost/queuebench/kv
  networks: [kv]
  restart: unless-stopped
  stop_grace_period: 10s
  healthcheck:
    # Healthy if the node knows a leader; kvctl exits with 1 for a missing key and 3 if there is no leader.
    test: ["CMD-SHELL", "kvctl --seeds http://127.0.0.1:8080 --timeout 2 get health; test $$? -lt 2"]
    interval: 5s
    timeout: 3s
    retries: 5
    start_period: 10s

x-settings: &settings
  KV_ADDR: ":8080"
  KV_DATA: /data
  KV_DETOURS: "http://localhost:8081=http://kv1:8080,http://localhost:8082=http://kv2:8080,http://localhost:8083=http://kv3:8080"
  # For kvctl inside.
  KV_SEEDS: "http://kv1:8080,http://kv2:8080,http://kv3:8080"

services:
  kv1:
    <<: *node
    hostname: kv1
    environment: { <<: *settings, KV_ID: kv1, KV_ADVERTISE: "http://localhost:8081", KV_PEERS: "http://localhost:8082,http://localhost:8083" }
    ports: ["127.0.0.1:8081:8080"]
    volumes: [kv1-data:/data]

  kv2:
    <<: *node
    hostname: kv2
    environment: { <<: *settings, KV_ID: kv2, KV_ADVERTISE: "http://localhost:8082", KV_PEERS: "http://localhost:8081,http://localhost:8083" }
    ports: ["127.0.0.1:8082:8080"]
    volumes: [kv2-data:/data]

  kv3:
    <<: *node
    hostname: kv3
    environment: { <<: *settings, KV_ID: kv3, KV_ADVERTISE: "http://localhost:8083", KV_PEERS: "http://localhost:8081,http://localhost:8082" }
    ports: ["127.0.0.1:8083:8080"]
    volumes: [kv3-data:/data]

networks:
  kv:

volumes:
  kv1-data:
  kv2-data:
  kv3-data:
