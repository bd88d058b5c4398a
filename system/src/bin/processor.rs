//! The processor as a program.

use std::process::ExitCode;

use queuebench_system::pipeline::program::{self, Program};

fn main() -> ExitCode {
    program::processor(Program {
        name: "processor",
        about: "Takes messages into a queue and works them off",
        environment: "Environment (an empty variable counts as unset):
  PROCESSOR_PORT              port [8082]
  PROCESSOR_WORKERS           workers, at least 1 [4]
  PROCESSOR_BATCH             messages that a worker takes at once, at most [64]
  PROCESSOR_PREFETCH          messages delivered and not yet acknowledged, at most [256]
  PROCESSOR_MAX_ATTEMPTS      tries before a message becomes a dead letter [3]
  PROCESSOR_RETRY_DELAY_MS    wait before the second try, doubled for each further one [50]
  QUEUE_TYPE                  memory, nats, kafka or composite [memory]
  QUEUE_SIZE                  messages that fit, memory queue only [1000]
  NATS_URL                    NATS servers, as nats://user:password@host:4222 if they want a log-in
                              [nats://localhost:4222]
  NATS_STREAM                 stream [DIPLOM_STREAM]
  NATS_REPLICAS               servers that keep it [1, or as many as it has]
  KAFKA_BROKERS               Kafka brokers, separated by commas [localhost:9092]
  KAFKA_TOPIC                 topic [diplom-messages]
  KAFKA_PARTITIONS            partitions that it is created with [4]
  KAFKA_CONSUMER_GROUP        consumer group [processor-group]
  KAFKA_SASL_USERNAME, KAFKA_SASL_PASSWORD
                              who logs in to Kafka [nobody]
  KAFKA_SASL_MECHANISM        PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 [PLAIN]
  KAFKA_SECURITY_PROTOCOL     PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL [what the others ask for]
  KAFKA_SSL_CA, KAFKA_SSL_CERT, KAFKA_SSL_KEY
                              PEM files: authority, and our own certificate with its key [none]
  COMPOSITE_PROVIDERS         children of the composite, separated by commas [nats,kafka]
  COMPOSITE_STRATEGY          fail-fast or best-effort [fail-fast]
  PROCESSOR_RESULT_FEED       serve results at /internal/v1/results [false]
  QUEUE_EPHEMERAL             delete the stream or topic that starting created when ending [false]
  BIND_HOST                   address to bind [::, which is IPv4 too]
  MAX_BODY_BYTES              size of one body at the front door; a message may have twice that, one
                              that came over gRPC eight times [1048576]
  MAX_CONNECTIONS             connections at once [4096]
  MAX_IN_FLIGHT               requests in work at once [4096]
  MAX_IN_FLIGHT_BYTES         bytes of their bodies [67108864]
  RUST_LOG, LOG_FORMAT=json   log output on stderr [info]
  OTEL_EXPORTER_OTLP_ENDPOINT where traces go [nowhere]
  OTEL_SERVICE_NAME           whose they are [processor]",
        shutdown_s: 30,
    })
}
