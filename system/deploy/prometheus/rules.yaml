# Every series named here is exposed by the services themselves or by node-exporter and cAdvisor beside them;
# a test compares this file with live scrapes, and rules_test.yaml fires every alert.
groups:
  - name: application
    rules:
      - alert: ServiceDown
        expr: up == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} at {{ $labels.instance }} does not answer"
      - alert: HighErrorRate
        expr: |
          sum by (job) (rate(http_requests_total{status=~"5.."}[5m]))
            / sum by (job) (rate(http_requests_total[5m])) > 0.05
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} answers more than 5 % of requests with 5xx"
      - alert: HighLatency
        expr: |
          histogram_quantile(0.95, sum by (job, le) (rate(http_request_duration_seconds_bucket[5m]))) > 0.2
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "p95 of {{ $labels.job }} is over 200 ms"
      - alert: QueueOverflow
        expr: queue_size / queue_capacity > 0.9
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "the queue of {{ $labels.instance }} is more than 90 % full"
      - alert: LargeQueueBacklog
        expr: queue_current_size > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "more than 1000 messages wait at {{ $labels.instance }}"
      - alert: DeadLetters
        expr: increase(processor_dead_letters_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gave up messages"
      - alert: CircuitBreakerOpen
        # A breaker whose cool-down is over counts as closed until the next call.
        expr: max_over_time(upstream_breaker_open[30s]) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} cannot reach {{ $labels.service }} at {{ $labels.target }}"
  - name: load-test
    rules:
      - alert: LowThroughput
        expr: sum(rate(http_requests_total{job="api-gateway"}[1m])) * 60 < 300
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the gateway answers fewer than 300 requests a minute"
      - alert: PossibleMemoryLeak
        expr: process_resident_memory_bytes - process_resident_memory_bytes offset 30m > 104857600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} holds 100 MiB more than half an hour ago"
      - alert: PossibleTaskLeak
        expr: tokio_alive_tasks - tokio_alive_tasks offset 15m > 100
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs 100 tasks more than a quarter of an hour ago"
  # Alerts on the exporters: node-exporter and cAdvisor.
  - name: system
    rules:
      - alert: HighCPUUsage
        expr: |
          100 * (1 - sum by (instance) (rate(node_cpu_seconds_total{mode="idle"}[5m]))
            / sum by (instance) (rate(node_cpu_seconds_total[5m]))) > 80
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the cores of {{ $labels.instance }} are more than 80 % busy"
      - alert: HighMemoryUsage
        expr: 100 * (1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes) > 85
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "more than 85 % of the memory of {{ $labels.instance }} is used"
      - alert: HighDiskUsage
        expr: |
          100 * (1 - node_filesystem_avail_bytes{fstype!~"tmpfs|overlay|ramfs"}
            / node_filesystem_size_bytes{fstype!~"tmpfs|overlay|ramfs"}) > 90
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.mountpoint }} of {{ $labels.instance }} is more than 90 % full"
      - alert: CertificateExpiresSoon
        expr: tls_certificate_expires_timestamp_seconds - time() < 14 * 24 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires within two weeks"
  - name: container
    rules:
      - alert: ContainerHighRestartRate
        expr: changes(container_start_time_seconds{name!=""}[1h]) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} was started more than 5 times within an hour"
      - alert: ContainerHighCPU
        expr: 100 * sum by (name) (rate(container_cpu_usage_seconds_total{name!=""}[5m])) > 80
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} uses more than 80 % of a core"
      - alert: ContainerHighMemory
        # Without a limit the ratio is infinite, which must not fire the alert.
        expr: 100 * container_memory_usage_bytes{name!=""} / (container_spec_memory_limit_bytes{name!=""} > 0) > 90
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} uses more than 90 % of its memory limit"
