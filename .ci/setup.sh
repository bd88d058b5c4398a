# The variables and functions of `.ci/run`.
# shellcheck shell=bash

# Everything is built once, and a panic names its line without debug information.
export CARGO_TERM_COLOR=never CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
# Every step builds with the same features, or cargo would build anew.
export FEATURES=queuebench/journeys,queuebench/kafka-tls

tools=${XDG_CACHE_HOME:-$HOME/.cache}/queuebench-ci
export PATH=$PATH:$tools/bin QUEUEBENCH_NATS_SERVER=${QUEUEBENCH_NATS_SERVER:-$tools/nats-server}

# A server that cannot start fails its test instead of skipping it.
export QUEUEBENCH_REQUIRE=all
# Kills of nodes of the key-value store under load.
export QUEUEBENCH_KV_KILLS=20
# The tests start dozens of Kafka brokers for some seconds each. That is too short to repay Java's optimising compiler or
# its concurrent collector, and the same classes need no verifying each time.
export QUEUEBENCH_KAFKA_JAVA_OPTIONS="-XX:TieredStopAtLevel=1 -XX:-UseG1GC -XX:+UseSerialGC \
    -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote"

step() { # TITLE COMMAND...
    printf '\n== %s (%d s)\n' "$1" $SECONDS
    "${@:2}"
}

# Starts a container engine unless one answers. An engine that we start stops with us.
start_engine() {
    docker info >/dev/null 2>&1 && return
    local log
    log=$(mktemp)
    dockerd ${DOCKER_HOST:+--host "$DOCKER_HOST"} >"$log" 2>&1 &
    engine=$!
    trap '{ kill "$engine"; wait "$engine"; } 2>/dev/null || true' EXIT
    for _ in $(seq 60); do
        docker info >/dev/null 2>&1 && return
        sleep 1
    done
    tail -n 20 "$log"
    return 1
}
