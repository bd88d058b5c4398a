# Every target here exists in compose.yaml; processors are found by their shared name, however many there are.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  external_labels:
    cluster: diplom-distributed-system
    environment: load-testing

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["alertmanager:9093"]

rule_files:
  - rules.yaml

scrape_configs:
  - job_name: prometheus
    scrape_interval: 30s
    static_configs:
      - targets: ["localhost:9090"]
  # Its METRICS_PORT, since the public port may require a token.
  - job_name: api-gateway
    scrape_interval: 10s
    scrape_timeout: 5s
    static_configs:
      - targets: ["api-gateway:9080"]
  - job_name: ingest-service
    scrape_interval: 10s
    scrape_timeout: 5s
    static_configs:
      - targets: ["ingest:8081"]
  - job_name: processor-service
    scrape_interval: 10s
    scrape_timeout: 5s
    dns_sd_configs:
      - names: ["processor"]
        type: A
        port: 8082
  - job_name: grpc-service
    scrape_interval: 10s
    scrape_timeout: 5s
    static_configs:
      - targets: ["grpc-server:50053"]
  - job_name: node-exporter
    static_configs:
      - targets: ["node-exporter:9100"]
  - job_name: cadvisor
    static_configs:
      - targets: ["cadvisor:8080"]
