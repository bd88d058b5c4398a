//! The API gateway as a program.

use std::process::ExitCode;

use queuebench_pipeline::program::{self, Program};

fn main() -> ExitCode {
    program::gateway(Program {
        name: "api-gateway",
        about: "HTTP entry point of the pipeline: forwards ingest requests and enforces limits",
        environment: "Environment (an empty variable counts as unset):
  API_PORT                    port [8080]
  INGEST_URL                  ingest services, separated by commas [http://localhost:8081]
  PROCESSOR_URL               processors, separated by commas [http://localhost:8082];
                              each address of a host name counts as one instance
  RATE_LIMIT_PER_S            total requests per second, 0 for no limit [0]
  RATE_LIMIT_CLIENT_PER_S     requests per second per client address, 0 for no limit [0]
  RATE_LIMIT_BURST_S          burst size, in seconds at that rate [1]
  TRUSTED_PROXIES             networks whose X-Forwarded-For names the client, such as 10.0.0.0/8 [none]
  API_BEARER_TOKEN            token that requests must carry [none]
  API_BEARER_TOKEN_FILE       file of accepted tokens, one per line; reloaded on change [none]
  METRICS_PORT                extra port for /metrics, /health and /ready without the token [none]
  API_TLS_CERT, API_TLS_KEY   PEM files for a second listener with TLS [none]
  API_TLS_PORT                TLS port [8443]
  BIND_HOST                   address to bind [127.0.0.1]; :: is every interface
  MAX_BODY_BYTES              maximum request body size; the queue may take less [1048576]
  MAX_CONNECTIONS             maximum open connections [4096]
  MAX_CONNECTIONS_PER_CLIENT  maximum open connections per client address, 0 for no limit [0]
  MAX_IN_FLIGHT               maximum requests in flight [4096]
  MAX_IN_FLIGHT_BYTES         maximum body bytes in flight [67108864]
  RUST_LOG, LOG_FORMAT=json   log output on stderr [info]
  OTEL_EXPORTER_OTLP_ENDPOINT OTLP endpoint for traces [none]
  OTEL_SERVICE_NAME           service name in traces [api-gateway]",
        shutdown_s: 5,
    })
}
