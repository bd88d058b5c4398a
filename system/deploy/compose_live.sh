#!/usr/bin/env bash
# Starts each compose file once and uses it. Images are stand-ins, made of the prebuilt programs ($PROGRAMS, target/debug)
# and of $QUEUEBENCH_NATS_SERVER, so no registry is needed. With $KAFKA_IMAGE, an image that has Kafka in /opt/kafka, it also
# starts the profiles `kafka` and `composite`. With $JAEGER, that program, it looks for a trace. Other monitoring is not started.
# Ports, volumes and images are its own, so it does not disturb a deployment from the same files.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
programs=${PROGRAMS:-$here/../../target/debug}
project=compose-check-$$
work=$(mktemp -d)
images=()

engine=(docker compose)
"${engine[@]}" version >/dev/null 2>&1 || engine=(docker-compose)
profiles=(--profile={memory,nats,kafka,composite,monitoring})
compose() { "${engine[@]}" --project-name "$project" --file "$work/compose.yaml" "${profiles[@]}" "$@"; }
down() { compose down --volumes --timeout 5 >/dev/null 2>&1 || true; }
finish() {
    down
    docker image rm --force "${images[@]}" >/dev/null 2>&1 || true
    rm -rf "$work"
}
trap finish EXIT

# image NAME PROGRAM [TOOL…]: an image that runs PROGRAM, with the tools of the health checks and all shared libraries.
image() {
    local root=$work/root file
    local files=("${@:2}" /bin/sh $(command -v bash head grep wget))
    install -d -o 10001 "$root/data"
    install -D "$(realpath /bin/sh)" "$root/bin/sh"
    for file in "${files[@]}"; do
        install -D "$(realpath "$file")" "$root/usr/local/bin/${file##*/}"
    done
    for file in $(ldd "${files[@]}" 2>/dev/null | grep -v ':$' | grep -o '/[^ ]*' | sort -u); do
        install -D "$(realpath "$file")" "$root$file"
    done
    # The loader finds a library outside its own folders only through this file.
    install -D /etc/ld.so.cache "$root/etc/ld.so.cache"
    tar -C "$root" -c . | docker import --change "ENTRYPOINT [\"/usr/local/bin/${2##*/}\"]" --change 'USER 10001' \
        --change 'ENV PATH=/usr/local/bin JAEGER_LISTEN_HOST=0.0.0.0' - "$project-$1" >/dev/null
    images+=("$project-$1")
    rm -r "$root"
}

# Starts Kafka as the official image does: Kafka's own wrapper turns the variables into its configuration.
kafka_image() {
    mkdir "$work/kafka"
    cat >"$work/kafka/Dockerfile" <<END
FROM $KAFKA_IMAGE
RUN mkdir -p /defaults /opt/kafka/config && cd /defaults && touch server.properties log4j2.yaml tools-log4j2.yaml
RUN printf '#!/bin/sh\\nexec /opt/kafka/bin/kafka-run-class.sh org.apache.kafka.tools.TopicCommand "\$@"\\n' \\
    >/opt/kafka/bin/kafka-topics.sh && chmod +x /opt/kafka/bin/kafka-topics.sh
ENV CLUSTER_ID=queuebench-compose-00A
ENTRYPOINT /opt/kafka/bin/kafka-run-class.sh kafka.docker.KafkaDockerWrapper setup --default-configs-dir /defaults \\
    --mounted-configs-dir /none --final-configs-dir /opt/kafka/config; \\
    exec /opt/kafka/bin/kafka-server-start.sh /opt/kafka/config/server.properties
END
    docker build --quiet --network none --tag "$project-kafka" "$work/kafka" >/dev/null
    images+=("$project-kafka")
}

# up FILE SERVICE…: ports are published on any free host port, but for those that a variable names.
up() {
    # Compose v1 does not support a project name in the file.
    sed -E -e '/^name:/d' -e 's/"127.0.0.1:([0-9]+|\$\{[A-Z_]*(TLS_PORT|PORTS)[^}]*\}):/"127.0.0.1::/g' \
        -e "s#image: (localhost/queuebench/([a-z-]+)|([a-z]+/)?(nats|kafka|jaeger):.*)#image: $project-\2\4#" \
        "$here/$1" >"$work/compose.yaml"
    compose up --detach --no-build "${@:2}" >"$work/up.log" 2>&1 || { cat "$work/up.log" >&2; exit 1; }
    for service in "${@:2}"; do
        wait_for "$service is healthy" is_healthy "$(compose ps -q "$service")"
    done
}

# Retries until it succeeds.
wait_for() {
    for _ in $(seq 300); do
        "${@:2}" >/dev/null 2>&1 && return
        sleep 0.2
    done
    echo "error: not within a minute: $1" >&2
    compose logs --tail 20 >&2
    exit 1
}
is_healthy() { [[ $(docker inspect --format '{{with .State.Health}}{{.Status}}{{else}}healthy{{end}}' "$1") == healthy ]]; }
free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }
ingest() { curl --fail --silent --max-time 5 -d '{"data":"x"}' "http://127.0.0.1:$API_PORT/api/v1/ingest"; }
has_processed() { curl --silent --max-time 5 "http://127.0.0.1:$API_PORT/api/v1/status" | grep '"ProcessedCount":[1-9]'; }

image clusternode "$programs/clusternode"
up cluster/compose.yaml node1 node2 node3
for node in node1 node2 node3; do
    wait_for "$node is ready" curl --fail --silent "http://$(compose port "$node" 8080)/ready"
done
down
echo "the cluster's three nodes are ready"

image kv "$programs/kvnode" "$programs/kvctl"
up kv.compose.yaml kv1 kv2 kv3
wait_for "a write" compose exec -T kv1 kvctl put greeting hello
[[ $(curl --fail --silent "http://$(compose port kv2 8080)/kv/greeting") == hello ]]
down
echo "the store's three nodes take a write"

for program in api-gateway ingest processor grpc-server; do
    image "$program" "$programs/$program"
done
API_PORT=$(free_port) INGEST_PORT=$(free_port)
export API_PORT INGEST_PORT
unset NATS_URL PROCESSOR_URL INGEST_URL OTEL_EXPORTER_OTLP_ENDPOINT
queue=memory
if [[ -x ${QUEUEBENCH_NATS_SERVER-} ]]; then
    queue=nats
    image nats "$QUEUEBENCH_NATS_SERVER"
fi
up compose.yaml "processor-$queue" ingest api-gateway grpc-server
wait_for "the gateway takes a record on API_PORT" ingest
wait_for "the record is processed" has_processed
# The signal comes from inside, because the engine does not restart a container that it was told to end.
processor=$(compose ps -q "processor-$queue")
docker exec "$processor" bash -c 'kill -TERM 1' || true
has_restarted() { [[ $(docker inspect --format '{{.RestartCount}}' "$processor") != 0 ]]; }
wait_for "the processor restarts" has_restarted
wait_for "the gateway takes a record again" ingest
echo "the pipeline over $queue processes a record, and restarts its processor"
down

if [[ -n ${KAFKA_IMAGE-} ]]; then
    kafka_image
    for profile in kafka composite; do
        [[ $profile == kafka || $queue == nats ]] || continue
        up compose.yaml "processor-$profile" ingest api-gateway
        wait_for "the gateway takes a record" ingest
        wait_for "the record is processed" has_processed
        down
        echo "the pipeline over $profile processes a record"
    done
fi

if [[ -n ${JAEGER-} ]]; then
    image jaeger "$JAEGER"
    OTEL_EXPORTER_OTLP_ENDPOINT=http://jaeger:4317 up compose.yaml jaeger processor-memory ingest api-gateway
    has_trace() {
        ingest && curl --fail --silent "http://$(compose port jaeger 16686)/api/traces?service=api-gateway" | grep '"processor"'
    }
    wait_for "Jaeger has a trace from the gateway to the processor" has_trace
    echo "Jaeger has a trace from the gateway to the processor"
fi
