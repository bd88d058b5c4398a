#!/usr/bin/env bash
# Our HTTP load generator against wrk, oha and goose, in turns on the same server and the same cores: closed with 16
# and 64 connections, open at 5,000 requests a second, and the same on a server that stalls 200 ms of every second.
# Prints the ratios and their targets at the end.
#
#   cargo build --release -p queuebench-benches --features goose \
#       --example three_hops --example http_generator --example goose_generator
#   benches/generators.sh [ROUNDS] [SECONDS]
#
# Programs: $EXAMPLES (target/release/examples), wrk, and oha from PATH or $OHA. The server has $THREADS threads (2).
# In closed loads ours and wrk have as many threads as oha takes on two cores: $PRODUCERS (2).
# CPU is the generator's process time, in core-seconds. Latencies of open loads count from when a request was
# due, so a stall shows in every request that it delayed: a fifth of them.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
rounds=${1:-3} seconds=${2:-5} rate=5000
examples=${EXAMPLES:-$here/../target/release/examples} oha=${OHA:-oha}
if ! command -v "$oha" >/dev/null; then
    echo "oha is missing: cargo install oha --version 1.14.0 --locked --no-default-features --features rustls" >&2
    exit 1
fi
command -v wrk >/dev/null || { echo "wrk is missing: apt-get install wrk" >&2; exit 1; }
source "$here/ratios.sh"
work=$(mktemp -d)
pids=()
finish() {
    for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done
    wait
    rm -rf "$work" "$figures"
}
trap finish EXIT

port=$((20000 + RANDOM % 20000)) stalling=$((port + 1))
"$examples/three_hops" "$port" 0 "${THREADS:-2}" & pids+=($!)
"$examples/three_hops" "$stalling" 0 "${THREADS:-2}" 200 & pids+=($!)
for wait_for in "$port" "$stalling"; do
    for _ in $(seq 100); do (exec 3<>"/dev/tcp/127.0.0.1/$wait_for") 2>/dev/null && break; sleep 0.1; done
done

body=$(sed -n "s/^wrk.body = '\(.*\)'/\1/p" "$here/post.lua")
threads=${PRODUCERS:-2}
run_ours() {
    local producers=1
    [[ -n ${3:-} ]] || producers=$threads
    "$examples/http_generator" "127.0.0.1:$1" "${producers}x$(($2 / producers))" "$seconds" ${3:+"$3"}
}
run_wrk() { wrk -t"$threads" -c"$2" -d"${seconds}s" -s "$here/post.lua" "http://127.0.0.1:$1/ingest"; }
run_goose() { "$examples/goose_generator" "127.0.0.1:$1" "$2" "$seconds"; }
run_oha() {
    "$oha" --no-tui --output-format json -z "${seconds}s" -c "$2" ${3:+-q "$3" --latency-correction} \
        -m POST -T application/json -d "$body" "http://127.0.0.1:$1/ingest"
}
# Converts oha's report to the line format of the others.
line_of_oha() {
    python3 -c '
import json, sys
report = json.load(sys.stdin)
rate, percentiles = report["summary"]["requestsPerSec"], report["latencyPercentiles"]
times = " ".join("%s=%.3f" % (name, percentiles[name] * 1e3) for name in ("p50", "p90", "p95", "p99"))
wrong = sum(count for status, count in report["statusCodeDistribution"].items() if status != "200")
print("RESULT rate=%.0f %s ms errors=%d" % (rate, times, wrong))'
}

measure() { # ROUND WHAT TOOL PORT CONNECTIONS [RATE]
    local round=$1 what=$2 tool=$3 line name cpu TIMEFORMAT='%U %S'
    { time "run_$tool" "${@:4}" >"$work/out" 2>"$work/err"; } 2>"$work/time" || { cat "$work/err" >&2; exit 1; }
    if [[ $tool == oha ]]; then line=$(line_of_oha <"$work/out"); else line=$(grep RESULT "$work/out"); fi
    cpu=$(awk '{ print $1 + $2 }' "$work/time")
    printf '%-9s %-6s %s cpu=%s\n' "$what" "$tool" "$line" "$cpu"
    note "$round" "$what cpu" "$tool" "$cpu"
    for name in rate p50 p90 p95 p99; do
        [[ $line != *" $name="* ]] || note "$round" "$what $name" "$tool" "$(value "$name" "$line")"
    done
}

for round in $(seq "$rounds"); do
    for connections in 16 64; do
        for tool in ours wrk oha goose; do measure "$round" "c=$connections" "$tool" "$port" "$connections"; done
    done
    for tool in ours oha; do measure "$round" open "$tool" "$port" 64 "$rate"; done
    for tool in ours oha; do
        # Start and end in the middle of a second, so that no stall is cut in half.
        sleep "$(date +%N | awk '{ print (1.5 - $1 / 1e9) % 1 }')"
        measure "$round" stalling "$tool" "$stalling" 64 "$rate"
    done
done

echo
echo "medians of $rounds rounds (least to most):"
for connections in 16 64; do
    ratio "c=$connections rate" ours wrk at-least 0.9
    ratio "c=$connections rate" ours oha at-least 0.9
    ratio "c=$connections rate" ours goose at-least 1.7
done
ratio "open p99" ours oha at-most 1.2
ratio "open cpu" ours oha at-most 1
for name in p90 p95 p99; do ratio "stalling $name" ours oha within 0.1; done
