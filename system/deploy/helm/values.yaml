queue:
  # Required: nats, kafka, composite or memory. With memory each processor has its own queue, so losing a pod loses
  # its queued messages.
  # type: nats
  size: 1000
  natsUrl: nats://nats:4222
  natsUrlSecret: { name: "", key: url }        # instead of natsUrl, where it holds a password
  kafkaBrokers: kafka:9092
  kafkaLoginSecret: { name: "", usernameKey: username, passwordKey: password }
  kafkaTopic: diplom-messages
  kafkaConsumerGroup: processor-group
  kafkaPartitions: 8   # of a new topic; processors beyond this number get no work
  compositeProviders: nats,kafka
  compositeStrategy: fail-fast

image:
  registry: ""         # empty: localhost, as `just docker-build` names the images; with a prefix of your own, Docker Hub
  prefix: queuebench
  tag: ""              # the chart's appVersion unless given
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Applies to every pod.
logFormat: json
logLevel: info
otlpEndpoint: ""       # trace collector, such as http://collector:4317; empty disables export
prometheusScrape: true # annotations that scrapers look for
extraEnv: []           # further variables of every pod, as Kubernetes writes them; each service has its own list too

# Ingest, the processor and the ports for metrics have no log-in, so only the pipeline's own pods reach them.
networkPolicy:
  enabled: true
  # Who else may, as the `from` of a NetworkPolicy. Your Prometheus belongs here:
  # [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
  allowFrom: []

# Each service's memory covers three times maxInFlightBytes, plus 30 kB for each of 4,096 connections.
#
# Ingest and the processor are headless services: their names resolve to all their pods, and the calling service
# keeps a stream to each.
gateway:
  replicas: 2
  port: 8080
  service: { type: ClusterIP, annotations: {} }
  # These client access settings apply to the gRPC server too.
  rateLimitPerS: 0
  rateLimitClientPerS: 0
  trustedProxies: ""   # networks of an ingress whose X-Forwarded-For names the client, such as 10.0.0.0/8
  bearerTokenSecret: { name: "", key: token } # one token per line; may change while the pods run
  tlsSecret: ""        # a kubernetes.io/tls secret; adds HTTPS and gRPC over TLS on each one's tlsPort
  metricsPort: 9080    # if a token is set, serves the gateway's metrics without it; in no Service
  tlsPort: 8443
  shutdownSeconds: 5
  maxInFlightBytes: 33554432
  resources:
    requests: { cpu: 100m, memory: 32Mi }
    limits: { memory: 256Mi }
  autoscaling: { enabled: true, minReplicas: 2, maxReplicas: 8, targetCPU: 70 }
  disruptionBudget: { enabled: true, maxUnavailable: 1 } # or minAvailable, which with one replica blocks a drain
ingest:
  replicas: 2
  port: 8081
  shutdownSeconds: 5
  maxInFlightBytes: 33554432
  resources:
    requests: { cpu: 100m, memory: 32Mi }
    limits: { memory: 256Mi }
  autoscaling: { enabled: true, minReplicas: 2, maxReplicas: 8, targetCPU: 70 }
  disruptionBudget: { enabled: true, maxUnavailable: 1 } # or minAvailable, which with one replica blocks a drain
processor:
  replicas: 2
  port: 8082
  workers: 4
  shutdownSeconds: 30
  maxInFlightBytes: 33554432
  resources:
    requests: { cpu: 200m, memory: 64Mi }
    limits: { memory: 256Mi }
  autoscaling: { enabled: true, minReplicas: 2, maxReplicas: 8, targetCPU: 70 }
  disruptionBudget: { enabled: true, maxUnavailable: 1 } # or minAvailable, which with one replica blocks a drain
grpc:
  enabled: true
  replicas: 2
  port: 50052
  httpPort: 50053
  tlsPort: 50054
  shutdownSeconds: 10
  maxInFlightBytes: 33554432
  resources:
    requests: { cpu: 100m, memory: 32Mi }
    limits: { memory: 256Mi }
  autoscaling: { enabled: false, minReplicas: 2, maxReplicas: 8, targetCPU: 70 }
  disruptionBudget: { enabled: true, maxUnavailable: 1 } # or minAvailable, which with one replica blocks a drain

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  seccompProfile: { type: RuntimeDefault }
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
nodeSelector: {}
tolerations: []
