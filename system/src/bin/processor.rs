//! The processor as a program.

use std::process::ExitCode;

use queuebench_pipeline::program::{self, Program};

fn main() -> ExitCode {
    program::processor(Program {
        name: "processor",
        about: "Queues messages and processes them with a worker pool",
        environment: "Environment (an empty variable counts as unset):
  PROCESSOR_PORT              port [8082]
  PROCESSOR_WORKERS           workers, at least 1 [4]
  PROCESSOR_BATCH             maximum messages per worker batch [64]
  PROCESSOR_PREFETCH          maximum unacknowledged messages [256]
  PROCESSOR_MAX_ATTEMPTS      attempts before a message becomes a dead letter [3]
  PROCESSOR_RETRY_DELAY_MS    delay before the first retry, doubled for each further one [50]
  QUEUE_TYPE                  memory, nats, kafka or composite [memory]
  QUEUE_SIZE                  capacity in messages, memory queue only [1000]
  NATS_URL                    NATS servers, as nats://user:password@host:4222 with credentials
                              [nats://localhost:4222]
  NATS_STREAM                 stream [DIPLOM_STREAM]
  NATS_REPLICAS               stream replicas; with 1, an existing stream keeps its count [1]
  KAFKA_BROKERS               Kafka brokers, separated by commas [localhost:9092]
  KAFKA_TOPIC                 topic [diplom-messages]
  KAFKA_PARTITIONS            partitions of a newly created topic [4]
  KAFKA_CONSUMER_GROUP        consumer group [processor-group]
  KAFKA_SASL_USERNAME, KAFKA_SASL_PASSWORD
                              Kafka credentials [none]
  KAFKA_SASL_MECHANISM        PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 [PLAIN]
  KAFKA_SECURITY_PROTOCOL     PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL [inferred from the
                              KAFKA_SASL_* and KAFKA_SSL_* variables]
  KAFKA_SSL_CA, KAFKA_SSL_CERT, KAFKA_SSL_KEY
                              PEM files: CA certificate, client certificate and client key [none]
  COMPOSITE_PROVIDERS         children of the composite, separated by commas [nats,kafka]
  COMPOSITE_STRATEGY          fail-fast or best-effort [fail-fast]
  PROCESSOR_RESULT_FEED       serve results at /internal/v1/results [false]
  QUEUE_EPHEMERAL             at shutdown, delete the stream or topic created at startup [false]
  BIND_HOST                   address to bind [127.0.0.1]; :: is every interface
  MAX_BODY_BYTES              maximum request body size at the gateway; an encoded message may be
                              eight times that [1048576]. The broker has its own limit: by default, NATS and
                              Kafka take about 786,000 bytes of data
  MAX_CONNECTIONS             maximum open connections [4096]
  MAX_IN_FLIGHT               maximum requests in flight [4096]
  MAX_IN_FLIGHT_BYTES         maximum body bytes in flight [67108864]
  RUST_LOG, LOG_FORMAT=json   log output on stderr [info]
  OTEL_EXPORTER_OTLP_ENDPOINT OTLP endpoint for traces [none]
  OTEL_SERVICE_NAME           service name in traces [processor]",
        shutdown_s: 30,
    })
}
