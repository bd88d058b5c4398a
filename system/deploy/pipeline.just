# Recipes of the pipeline; imported by the Justfile at the root.

compose := "docker compose -f system/deploy/compose.yaml"
# Selects the running services, whichever queue they use.
every := compose + " --profile memory --profile nats --profile kafka --profile composite --profile monitoring"
queue := env("QUEUE_TYPE", "memory")
programs := "--bin api-gateway --bin ingest --bin processor --bin grpc-server"

# Build everything that the pipeline's programs need.
[group('pipeline')]
all: proto build

# The pipeline's four programs, into target/release.
[group('pipeline')]
build:
    cargo build --release -p queuebench-system {{programs}}

# Check that the gRPC code can be generated; the build generates it anyway.
[group('pipeline')]
proto:
    cargo check -p queuebench-system --no-default-features --features pipeline

# Only the gRPC server.
[group('pipeline')]
grpc-server:
    cargo build --release -p queuebench-system --bin grpc-server

# Remove build output and load test results.
[group('upkeep')]
clean:
    cargo clean
    rm -rf results/load_testing

# Gateway, ingest service and processor on their usual ports, until Ctrl-C.
[group('pipeline')]
run-local QUEUE=queue: build
    QUEUE_TYPE={{quote(QUEUE)}} system/deploy/scripts/run-local.sh

# Switch the running compose deployment to another queue: memory, nats, kafka or composite.
[group('pipeline: compose')]
switch-queue QUEUE:
    @echo {{quote(trim_start_match(QUEUE, "QUEUE="))}} | grep -qxE 'memory|nats|kafka|composite' || { echo "QUEUE is memory, nats, kafka or composite" >&2; exit 2; }
    {{compose}} --profile memory --profile nats --profile kafka --profile composite down
    {{compose}} --profile {{trim_start_match(QUEUE, "QUEUE=")}} up --build --detach --wait

# Send ten messages to the gateway; expect ten 200s and exactly ten processed. Runs on each queue, with real brokers.
[group('pipeline')]
integration-test *ARGS:
    system/deploy/scripts/integration-test.sh "$@"

# Test the services' clients against a lost, slow or misbehaving upstream.
[group('pipeline')]
test-network:
    cargo test --workspace --test pipeline faults

# Line coverage of the tests (needs cargo-llvm-cov).
[group('upkeep')]
test-coverage:
    cargo llvm-cov --workspace --html

# ApacheBench against the running gateway: number of requests and concurrency.
[group('pipeline')]
load-test REQUESTS="1000" CONCURRENCY="10":
    system/deploy/scripts/load-test.sh {{quote(REQUESTS)}} {{quote(CONCURRENCY)}}

# k6 for half a minute with ten users against the running gateway.
[group('pipeline')]
load-test-quick:
    system/deploy/k6/run.sh quick-demo

# Our three programs against a bare chain of three axum servers, in turns, with wrk.
[group('measurements')]
yardstick *ARGS: build
    cargo build --release -p queuebench-benches --example three_hops
    benches/three_hops.sh "$@"

# A steady load for the given minutes: nothing may be lost, and memory, open files and tasks must not grow.
[group('pipeline')]
soak MINUTES="10" *ARGS:
    cargo queuebench compare pipeline --backends memory --soak {{quote(MINUTES)}} "${@:2}"

# A steady load over a real NATS while each service in turn is stopped, killed, frozen and restarted for SECONDS.
[group('pipeline')]
drill SECONDS="3" *ARGS:
    QUEUEBENCH_DRILL_S={{quote(SECONDS)}} cargo test --release -p queuebench-system --test pipeline drill "${@:2}" -- --ignored --nocapture

# Simulated users with think time: smoke, load, spike, scaled or soak.
[group('pipeline')]
journey NAME="smoke" *ARGS:
    cargo journeys compare pipeline --profile journey-{{quote(NAME)}} "${@:2}"

# Measure one, two, four and eight processors, and fit a scaling law.
[group('pipeline')]
scaling BACKENDS="memory,nats" *ARGS:
    cargo queuebench compare pipeline --backends {{quote(BACKENDS)}} --profile pipeline-scaling --processors 1,2,4,8 "${@:2}"

# The four images, tagged `latest` for compose and with the version that the Helm chart asks for.
[group('pipeline: compose')]
docker-build:
    {{compose}} --profile memory --profile nats --profile kafka --profile composite build
    version=$(sed -n 's/^appVersion: //p' system/deploy/helm/Chart.yaml); for name in api-gateway ingest processor grpc-server; do docker tag "localhost/queuebench/$name" "localhost/queuebench/$name:$version" || exit; done

[group('pipeline: compose')]
docker-up QUEUE=queue:
    {{compose}} --profile {{quote(QUEUE)}} up --build --detach --wait

# Services, Prometheus, Alertmanager, Grafana and Jaeger.
[group('pipeline: compose')]
docker-up-full QUEUE=queue:
    OTEL_EXPORTER_OTLP_ENDPOINT=${OTEL_EXPORTER_OTLP_ENDPOINT-http://jaeger:4317} {{compose}} --profile {{quote(QUEUE)}} --profile monitoring up --build --detach --wait

[group('pipeline: compose')]
docker-down:
    {{every}} down

[group('pipeline: compose')]
docker-logs:
    {{every}} logs --follow

# Show the health of gateway, ingest service and processor; fails if one is unhealthy.
[group('pipeline: compose')]
health-check:
    curl -fsS -w '\n' ${BASE_URL:-http://127.0.0.1:${API_PORT:-8080}}/api/v1/status
    curl -fsS -w '\n' ${INGEST_URL:-http://127.0.0.1:${INGEST_PORT:-8081}}/ready
    curl -fsS -w '\n' ${PROCESSOR_URL:-http://127.0.0.1:8082}/ready

[group('pipeline: compose')]
demo: docker-up-full health-check load-test-quick

[group('upkeep')]
lint:
    cargo clippy --workspace --all-targets -- -D warnings

[group('upkeep')]
fmt:
    cargo fmt --all

# Find unused dependencies (needs cargo-machete).
[group('upkeep')]
tidy:
    cargo machete

# Profile the three programs under wrk: perf writes to results/profiles (needs perf and wrk).
[group('pipeline')]
profile-complete SECONDS="10":
    cargo build --profile profiling -p queuebench-system {{programs}}
    system/deploy/scripts/profile.sh {{quote(SECONDS)}}

# Helm, Prometheus, alerts and dashboards against the real tools and a live scrape; missing tools are reported.
[group('pipeline')]
check-deploy:
    cargo build -p queuebench-system {{programs}}
    system/deploy/check.sh

# Build a stock OpenTelemetry collector into target/otelcol with its builder (needs Go).
[group('pipeline')]
otelcol:
    GOBIN={{justfile_directory()}}/target/otelcol go install go.opentelemetry.io/collector/cmd/builder@v0.165.0
    target/otelcol/builder --config system/deploy/otelcol/builder.yaml

# Check that an OpenTelemetry collector gets one record's trace through the services and the queue.
[group('pipeline')]
traces QUEUE=queue:
    cargo build -p queuebench-system {{programs}}
    QUEUE_TYPE={{quote(QUEUE)}} system/deploy/scripts/traces.sh

# Install k6, the only tool that the scenarios need.
[group('pipeline: k6')]
phase4-install:
    go install go.k6.io/k6@v1.8.1

# Check that this machine can run the scenarios.
[group('pipeline: k6')]
phase4-check:
    system/deploy/scripts/readiness.sh

# SKIP_SOAK=true leaves out the two hours at its end, and KEEP_MONITORING=true leaves its Prometheus running.
# The full suite, each test against a fresh pipeline with its number of processors; --short shortens it.
[group('pipeline: k6')]
phase4-run *ARGS: build
    system/deploy/k6/run.sh --local --suite "$@"

[group('pipeline: k6')]
phase4-demo: build
    system/deploy/k6/run.sh --local smoke load

[group('pipeline: k6')]
phase4-smoke *ARGS: build
    system/deploy/k6/run.sh --local "$@" smoke

[group('pipeline: k6')]
phase4-load *ARGS: build
    system/deploy/k6/run.sh --local "$@" load

[group('pipeline: k6')]
phase4-spike *ARGS: build
    system/deploy/k6/run.sh --local "$@" spike

[group('pipeline: k6')]
phase4-soak *ARGS: build
    system/deploy/k6/run.sh --local "$@" soak

[group('pipeline: k6')]
phase4-monitoring:
    {{compose}} --profile monitoring up --detach prometheus alertmanager grafana node-exporter cadvisor

[group('pipeline: k6')]
phase4-monitoring-down:
    {{compose}} --profile monitoring rm --stop --force prometheus alertmanager grafana node-exporter cadvisor

# Summarise a results folder as comparison_report.md; --test NAME shows one scenario, --compare NAME… several.
[group('pipeline: k6')]
phase4-analyze RESULTS_DIR *ARGS:
    system/deploy/scripts/analyze.sh {{quote(trim_start_match(RESULTS_DIR, "RESULTS_DIR="))}} "${@:2}"

[group('pipeline: k6')]
phase4-clean:
    rm -rf results/load_testing

[group('pipeline: k6')]
phase4-help:
    @just --list | grep phase4
