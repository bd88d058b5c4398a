# Three nodes of the coordination library:
#
#   docker compose -f system/deploy/cluster/compose.yaml up --build
#   curl -s localhost:8080/cluster
#
# Ports are published on the loopback interface only. CLUSTER_SECRET, if set, is required for joining,
# replication, administration and custom data.
name: queuebench-cluster

x-node: &node
  build:
    context: ../../..
    dockerfile: system/deploy/Dockerfile
    args: { PROGRAM: clusternode }
  image: localhost/queuebench/clusternode
  stop_grace_period: 15s
  restart: unless-stopped
  healthcheck:
    # Liveness only: readiness (/ready) needs as many members as the replication factor.
    test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8080; printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >&3; head -n 1 <&3 | grep -q ' 200 '"]
    interval: 5s
    timeout: 3s
    retries: 5
    start_period: 10s

x-environment: &environment
  HTTP_ADDR: ":8080"
  RAFT_ADDR: ":9001"
  DATA_DIR: /data
  CLUSTER_NAME: "${CLUSTER_NAME:-clusterkit-cluster}"
  PARTITION_COUNT: "${PARTITION_COUNT:-64}"
  REPLICATION_FACTOR: "${REPLICATION_FACTOR:-3}"
  CLUSTER_SECRET: "${CLUSTER_SECRET:-}"

services:
  node1:
    <<: *node
    environment:
      <<: *environment
      NODE_ID: node-1
      BOOTSTRAP: "true"
      # Tries to join first, so that a node that lost its volume rejoins instead of starting a second cluster.
      JOIN_ADDR: "node2:8080,node3:8080"
      ADVERTISE_ADDR: "node1:8080"
      ADVERTISE_RAFT_ADDR: "node1:9001"
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:9001:9001"]
    volumes: ["node1:/data"]

  node2:
    <<: *node
    environment:
      <<: *environment
      NODE_ID: node-2
      JOIN_ADDR: "node1:8080,node3:8080"
      ADVERTISE_ADDR: "node2:8080"
      ADVERTISE_RAFT_ADDR: "node2:9001"
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:9002:9001"]
    volumes: ["node2:/data"]

  node3:
    <<: *node
    environment:
      <<: *environment
      NODE_ID: node-3
      JOIN_ADDR: "node1:8080,node2:8080"
      ADVERTISE_ADDR: "node3:8080"
      ADVERTISE_RAFT_ADDR: "node3:9001"
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:9003:9001"]
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
