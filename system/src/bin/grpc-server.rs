//! The gRPC server as a program.

use std::process::ExitCode;

use queuebench_pipeline::program::{self, Program};

fn main() -> ExitCode {
    program::grpc_server(Program {
        name: "grpc-server",
        about: "gRPC entry point of the pipeline: diplom.v1.IngestService, reflection and health",
        environment: "Environment (an empty variable counts as unset):
  GRPC_ADDR                   address and port [127.0.0.1:50052]
  GRPC_HTTP_PORT              port of /metrics, /health and /ready [50053]
  PROCESSOR_URL               processors, separated by commas [http://localhost:8082]
  VALIDATE_MESSAGES           refuse records without source or data [false]
  RATE_LIMIT_PER_S            total messages per second, 0 for no limit [0]
  RATE_LIMIT_CLIENT_PER_S     messages per second per client address, 0 for no limit [0]
  RATE_LIMIT_BURST_S          burst size, in seconds at that rate [1]
  TRUSTED_PROXIES             networks whose X-Forwarded-For names the client, such as 10.0.0.0/8 [none]
  API_BEARER_TOKEN            token that calls must carry, except health checks [none]
  API_BEARER_TOKEN_FILE       file of accepted tokens, one per line; reloaded on change [none]
  API_TLS_CERT, API_TLS_KEY   PEM files for a second port with TLS [none]
  GRPC_TLS_PORT               TLS port [50054]
  BIND_HOST                   address to bind for HTTP [127.0.0.1]; :: is every interface
  MAX_CONNECTIONS             maximum open connections, of both gRPC ports together [4096]
  MAX_CONNECTIONS_PER_CLIENT  maximum open connections per client address, 0 for no limit [0]
  MAX_IN_FLIGHT               maximum messages in flight [4096]
  MAX_IN_FLIGHT_BYTES         maximum message bytes in flight [67108864]
  RUST_LOG, LOG_FORMAT=json   log output on stderr [info]
  OTEL_EXPORTER_OTLP_ENDPOINT OTLP endpoint for traces [none]
  OTEL_SERVICE_NAME           service name in traces [grpc-server]",
        shutdown_s: 5,
    })
}
