#!/usr/bin/env bash
# Runs the recipes that need only running services, against the programs in $PROGRAMS (target/debug).
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
services=
finish() {
    [[ -z $services ]] || { kill -TERM "$services" 2>/dev/null && wait "$services" || true; }
    rm -rf "$work"
}
trap finish EXIT

port=$((20000 + RANDOM % 10000))
export PROCESSOR_PORT=$port INGEST_PORT=$((port + 1)) API_PORT=$((port + 2)) BIND_HOST=127.0.0.1 RUST_LOG=warn
export PROCESSOR_URL=http://127.0.0.1:$PROCESSOR_PORT INGEST_URL=http://127.0.0.1:$INGEST_PORT
export BASE_URL=http://127.0.0.1:$API_PORT
! just health-check 2>/dev/null || { echo "error: health-check is content though nothing runs" >&2; exit 1; }
PROGRAMS=${PROGRAMS:-$PWD/target/debug} system/deploy/scripts/run-local.sh >"$work/services" 2>&1 &
services=$!
for _ in $(seq 300); do
    curl -fsS -o /dev/null "$BASE_URL/ready" 2>/dev/null && break
    kill -0 "$services" 2>/dev/null || { cat "$work/services" >&2; exit 1; }
    sleep 0.1
done
just health-check
system/deploy/scripts/warmup.sh 100
system/deploy/scripts/load_test.sh 200 10 "$work/curl"
! command -v ab >/dev/null || just load-test 200 10
