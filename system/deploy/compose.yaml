# The pipeline over one queue, chosen by profile:
#
#   docker compose --profile memory up --build
#   PROCESSOR_PORTS=8082-8089 docker compose --profile nats up --build --scale processor-nats=3
#   docker compose --profile kafka up --build
#   docker compose --profile composite up --build
#   docker compose --profile nats --profile monitoring up --build
#
# Services export traces to Jaeger with OTEL_EXPORTER_OTLP_ENDPOINT=http://jaeger:4317; its page is on port 16686.
#
# Ports are published on the loopback interface only. Several processors need a port each, from a range as above.
name: queuebench-pipeline

x-processor: &processor
  build:
    context: ../..
    dockerfile: system/deploy/Dockerfile
    args: { PROGRAM: processor }
  image: localhost/queuebench/processor
  restart: unless-stopped
  networks: { pipeline: { aliases: [processor] } }
  ports: ["127.0.0.1:${PROCESSOR_PORTS:-8082}:8082"]
  stop_grace_period: 40s
  healthcheck: &healthy
    test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8082"]
    interval: 5s
    timeout: 3s
    retries: 5
    start_period: 10s

x-service: &service
  BIND_HOST: "::"
  OTEL_EXPORTER_OTLP_ENDPOINT: "${OTEL_EXPORTER_OTLP_ENDPOINT:-}"

x-processor-environment: &processor-environment
  <<: *service
  PROCESSOR_PORT: "8082"
  PROCESSOR_WORKERS: "${PROCESSOR_WORKERS:-4}"
  QUEUE_SIZE: "${QUEUE_SIZE:-1000}"

# Credentials for your own Kafka. Empty means unset.
x-kafka-login: &kafka-login
  KAFKA_SASL_USERNAME: "${KAFKA_SASL_USERNAME:-}"
  KAFKA_SASL_PASSWORD: "${KAFKA_SASL_PASSWORD:-}"
  KAFKA_SASL_MECHANISM: "${KAFKA_SASL_MECHANISM:-}"

# Client authentication at the gateway and the gRPC server. Empty means unset.
# TLS_DIR may hold a file of tokens too: API_BEARER_TOKEN_FILE=/tls/tokens.
# TLS: TLS_DIR=/a/folder that user 10001 may read, API_TLS_CERT=/tls/tls.crt and API_TLS_KEY=/tls/tls.key.
x-access: &access
  RATE_LIMIT_PER_S: "${RATE_LIMIT_PER_S:-}"
  RATE_LIMIT_CLIENT_PER_S: "${RATE_LIMIT_CLIENT_PER_S:-}"
  RATE_LIMIT_BURST_S: "${RATE_LIMIT_BURST_S:-}"
  TRUSTED_PROXIES: "${TRUSTED_PROXIES:-}"
  API_BEARER_TOKEN: "${API_BEARER_TOKEN:-}"
  API_BEARER_TOKEN_FILE: "${API_BEARER_TOKEN_FILE:-}"
  API_TLS_CERT: "${API_TLS_CERT:-}"
  API_TLS_KEY: "${API_TLS_KEY:-}"

services:
  nats:
    profiles: [nats, composite]
    image: nats:2.15.2-alpine
    restart: unless-stopped
    command: ["-js", "-sd", "/data", "-m", "8222"]
    volumes: [nats-data:/data]
    ports: ["127.0.0.1:4222:4222", "127.0.0.1:8222:8222"]
    networks: [pipeline]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:8222/healthz"]
      interval: 5s
      timeout: 3s
      retries: 5
      start_period: 10s

  kafka:
    profiles: [kafka, composite]
    image: apache/kafka:4.4.0
    restart: unless-stopped
    environment:
      KAFKA_NODE_ID: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      # Clients connect to the broker's advertised address, which differs inside and outside the network.
      KAFKA_LISTENERS: PLAINTEXT://:29092,HOST://:9092,CONTROLLER://:29093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,HOST://localhost:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    volumes: [kafka-data:/var/lib/kafka/data]
    ports: ["127.0.0.1:9092:9092"]
    networks: [pipeline]
    healthcheck:
      test: ["CMD", "/opt/kafka/bin/kafka-topics.sh", "--bootstrap-server", "127.0.0.1:29092", "--list"]
      # The check starts a JVM of its own, which is slow on a busy machine.
      interval: 10s
      timeout: 30s
      retries: 5
      start_period: 3m

  processor-memory:
    <<: *processor
    profiles: [memory]
    environment:
      <<: *processor-environment
      QUEUE_TYPE: memory

  processor-nats:
    <<: *processor
    profiles: [nats]
    environment:
      <<: *processor-environment
      QUEUE_TYPE: nats
      NATS_URL: "${NATS_URL:-nats://nats:4222}"
    depends_on:
      nats: { condition: service_healthy }

  processor-kafka:
    <<: *processor
    profiles: [kafka]
    environment:
      <<: [*processor-environment, *kafka-login]
      QUEUE_TYPE: kafka
      KAFKA_BROKERS: "${KAFKA_BROKERS:-kafka:29092}"
      KAFKA_TOPIC: "${KAFKA_TOPIC:-diplom-messages}"
      # Processors beyond this number get no work.
      KAFKA_PARTITIONS: "${KAFKA_PARTITIONS:-8}"
      KAFKA_CONSUMER_GROUP: "${KAFKA_CONSUMER_GROUP:-processor-group}"
    depends_on:
      kafka: { condition: service_healthy }

  processor-composite:
    <<: *processor
    profiles: [composite]
    environment:
      <<: [*processor-environment, *kafka-login]
      QUEUE_TYPE: composite
      COMPOSITE_PROVIDERS: "${COMPOSITE_PROVIDERS:-nats,kafka}"
      COMPOSITE_STRATEGY: "${COMPOSITE_STRATEGY:-fail-fast}"
      NATS_URL: "${NATS_URL:-nats://nats:4222}"
      KAFKA_BROKERS: "${KAFKA_BROKERS:-kafka:29092}"
      KAFKA_TOPIC: "${KAFKA_TOPIC:-diplom-messages}"
      # Processors beyond this number get no work.
      KAFKA_PARTITIONS: "${KAFKA_PARTITIONS:-8}"
      KAFKA_CONSUMER_GROUP: "${KAFKA_CONSUMER_GROUP:-processor-group}"
    depends_on:
      nats: { condition: service_healthy }
      kafka: { condition: service_healthy }

  grpc-server:
    build:
      context: ../..
      dockerfile: system/deploy/Dockerfile
      args: { PROGRAM: grpc-server }
    image: localhost/queuebench/grpc-server
    restart: unless-stopped
    environment:
      <<: [*access, *service]
      GRPC_ADDR: "[::]:50052"
      PROCESSOR_URL: "${PROCESSOR_URL:-http://processor:8082}"
    volumes: ["${TLS_DIR:-tls}:/tls:ro"]
    ports: ["127.0.0.1:50052:50052", "127.0.0.1:${GRPC_TLS_PORT:-50054}:50054"]
    networks: [pipeline]
    stop_grace_period: 10s
    healthcheck:
      <<: *healthy
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/50052"]

  ingest:
    build:
      context: ../..
      dockerfile: system/deploy/Dockerfile
      args: { PROGRAM: ingest }
    image: localhost/queuebench/ingest
    restart: unless-stopped
    environment:
      <<: *service
      PROCESSOR_URL: "${PROCESSOR_URL:-http://processor:8082}"
    ports: ["127.0.0.1:${INGEST_PORT:-8081}:8081"]
    networks: [pipeline]
    stop_grace_period: 10s
    healthcheck:
      <<: *healthy
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8081"]

  api-gateway:
    build:
      context: ../..
      dockerfile: system/deploy/Dockerfile
      args: { PROGRAM: api-gateway }
    image: localhost/queuebench/api-gateway
    restart: unless-stopped
    environment:
      <<: [*access, *service]
      INGEST_URL: "${INGEST_URL:-http://ingest:8081}"
      PROCESSOR_URL: "${PROCESSOR_URL:-http://processor:8082}"
      # For Prometheus, which has no token; not published.
      METRICS_PORT: "9080"
    volumes: ["${TLS_DIR:-tls}:/tls:ro"]
    ports: ["127.0.0.1:${API_PORT:-8080}:8080", "127.0.0.1:${API_TLS_PORT:-8443}:8443"]
    networks: [pipeline]
    stop_grace_period: 10s
    depends_on:
      ingest: { condition: service_healthy }
    healthcheck:
      <<: *healthy
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8080"]

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --storage.tsdb.retention.time=24h
      - --web.enable-lifecycle
    volumes: ["./prometheus:/etc/prometheus:ro"]
    ports: ["127.0.0.1:9090:9090"]
    networks: [pipeline]

  # Only the host and container alerts need these exporters.
  node-exporter:
    profiles: [monitoring]
    image: prom/node-exporter:v1.9.1
    restart: unless-stopped
    command: ["--path.rootfs=/host"]
    volumes: ["/:/host:ro,rslave"]
    ports: ["127.0.0.1:9100:9100"]
    networks: [pipeline]

  cadvisor:
    profiles: [monitoring]
    # Releases before 0.54 cannot read the image store that Docker 29 has by default.
    image: ghcr.io/google/cadvisor:v0.60.5
    restart: unless-stopped
    volumes:
      - /:/rootfs:ro
      - /var/run:/var/run:ro
      - /sys:/sys:ro
      - /var/lib/docker:/var/lib/docker:ro
    ports: ["127.0.0.1:8084:8080"]
    networks: [pipeline]

  alertmanager:
    profiles: [monitoring]
    image: prom/alertmanager:v0.28.1
    restart: unless-stopped
    command: ["--config.file=/etc/alertmanager/alertmanager.yaml"]
    volumes: ["./alertmanager:/etc/alertmanager:ro"]
    ports: ["127.0.0.1:9093:9093"]
    networks: [pipeline]

  jaeger:
    profiles: [monitoring]
    image: jaegertracing/jaeger:2.11.0
    restart: unless-stopped
    ports: ["127.0.0.1:16686:16686"]
    networks: [pipeline]

  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD: "${GRAFANA_PASSWORD:-admin123}"
      GF_USERS_ALLOW_SIGN_UP: "false"
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]
    networks: [pipeline]

volumes:
  tls:
  nats-data:
  kafka-data:

networks:
  pipeline:
