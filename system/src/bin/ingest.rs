//! The ingest service as a program.

use std::process::ExitCode;

use queuebench_pipeline::program::{self, Program};

fn main() -> ExitCode {
    program::ingest(Program {
        name: "ingest",
        about: "Parses client records, gives each an id and forwards it to the processor",
        environment: "Environment (an empty variable counts as unset):
  INGEST_PORT                 port [8081]
  PROCESSOR_URL               processors, separated by commas [http://localhost:8082]
  VALIDATE_MESSAGES           refuse records without source or data [false]
  BIND_HOST                   address to bind [127.0.0.1]; :: is every interface
  MAX_BODY_BYTES              maximum request body size; the queue may take less [1048576]
  MAX_CONNECTIONS             maximum open connections [4096]
  MAX_CONNECTIONS_PER_CLIENT  maximum open connections per client address, 0 for no limit [0]
  MAX_IN_FLIGHT               maximum requests in flight [4096]
  MAX_IN_FLIGHT_BYTES         maximum body bytes in flight [67108864]
  RUST_LOG, LOG_FORMAT=json   log output on stderr [info]
  OTEL_EXPORTER_OTLP_ENDPOINT OTLP endpoint for traces [none]
  OTEL_SERVICE_NAME           service name in traces [ingest]",
        shutdown_s: 5,
    })
}
