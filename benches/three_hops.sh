#!/usr/bin/env bash
# Our gateway, ingest service and processor (memory queue) against the bare three-hop chain, in turns on the same
# cores, driven by wrk with 16 and 64 connections; ends with the ratios that are wanted and with the memory that our
# three programs took at most.
#
#   cargo build --release -p queuebench-system --bins && cargo build --release -p queuebench-benches --example three_hops
#   benches/three_hops.sh [ROUNDS] [SECONDS]
#
# Programs: $OURS (target/release) and $YARDSTICK (target/release/examples/three_hops). The yardstick runs with
# 2 threads for each hop, and with 1 as our programs do. A further chain, with 1 thread, uses HTTP/2 for its two inner
# hops. It does no work either, so it is an upper bound for our services over HTTP/2 instead of their own frames.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
source "$root/benches/ratios.sh"
rounds=${1:-3} seconds=${2:-5}
ours=${OURS:-$root/target/release} yardstick=${YARDSTICK:-$root/target/release/examples/three_hops}
base=$((20000 + RANDOM % 20000))
pids=()
finish() { for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done; wait; rm -f "$figures"; }
trap finish EXIT

port() { echo $((base + $1)); }
for threads in 1 2; do
    first=$((threads * 10))
    "$yardstick" "$(port $((first + 2)))" 0 "$threads" & pids+=($!)
    "$yardstick" "$(port $((first + 1)))" "$(port $((first + 2)))" "$threads" & pids+=($!)
    "$yardstick" "$(port "$first")" "$(port $((first + 1)))" "$threads" & pids+=($!)
done
"$yardstick" "$(port 32)" 0 1 & pids+=($!)
NEXT_HOP_HTTP2=1 "$yardstick" "$(port 31)" "$(port 32)" 1 & pids+=($!)
NEXT_HOP_HTTP2=1 "$yardstick" "$(port 30)" "$(port 31)" 1 & pids+=($!)
export BIND_HOST=127.0.0.1 RUST_LOG=error
PROCESSOR_PORT=$(port 2) QUEUE_SIZE=10000 "$ours/processor" >/dev/null & pids+=($!)
export PROCESSOR_URL=http://127.0.0.1:$(port 2)
INGEST_PORT=$(port 1) "$ours/ingest" >/dev/null & pids+=($!)
INGEST_URL=http://127.0.0.1:$(port 1) API_PORT=$(port 0) "$ours/api-gateway" >/dev/null & pids+=($!)
our_pids=("${pids[@]: -3}")
for wait_for in "$(port 0)" "$(port 10)" "$(port 20)" "$(port 30)"; do
    for _ in $(seq 100); do (exec 3<>"/dev/tcp/127.0.0.1/$wait_for") 2>/dev/null && break; sleep 0.1; done
done

load() { # ROUND NAME PORT CONNECTIONS
    local line
    line=$(wrk -t$(($4 > 16 ? 2 : 1)) -c"$4" -d"${seconds}s" -s "$root/benches/post.lua" "http://127.0.0.1:$3/ingest" |
        grep RESULT)
    printf '%-22s c=%-3d %s\n' "$2" "$4" "$line"
    note "$1" "c=$4 rate" "$2" "$(value rate "$line")"
    note "$1" "c=$4 p99" "$2" "$(value p99 "$line")"
}
for round in $(seq "$rounds"); do
    for connections in 16 64; do
        load "$round" "bare chain, 2 threads" "$(port 20)" "$connections"
        load "$round" queuebench "$(port 0)" "$connections"
        load "$round" "bare chain, 1 thread" "$(port 10)" "$connections"
        load "$round" "bare chain, HTTP/2" "$(port 30)" "$connections"
    done
done

echo
echo "medians of $rounds rounds (least to most):"
for chain in "bare chain, 2 threads" "bare chain, 1 thread"; do
    ratio "c=16 rate" queuebench "$chain" at-least 1.2
    ratio "c=64 rate" queuebench "$chain" at-least 2
    ratio "c=16 p99" queuebench "$chain" at-most 1
    ratio "c=64 p99" queuebench "$chain" at-most 1
done
for figure in "c=16 rate" "c=64 rate" "c=16 p99" "c=64 p99"; do
    ratio "$figure" queuebench "bare chain, HTTP/2"
done
for pid in "${our_pids[@]}"; do
    sed -n "s/^Name:\t\(.*\)/\1/p; s/^VmHWM:\t *\(.*\)/\1/p" "/proc/$pid/status" | paste -sd' '
done | awk '
    { print "peak resident memory of " $1 ": " $2 " " $3; sum += $2 }
    END { printf "of all three: %.1f MB, wanted at most 60 MB: %s\n", sum * 1024 / 1e6, sum * 1024 <= 60e6 ? "met" : "MISSED" }'
