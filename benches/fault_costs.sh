#!/usr/bin/env bash
# Measures the overhead of the link proxies and the FUSE disk while no fault is active: fault_costs.sh [ROUNDS]
#
# A run uses them only if its profile has such a fault. So each case runs twice, once with a fault after its
# measured phases.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=benches/ratios.sh
. benches/ratios.sh
queuebench=${PROGRAMS:-target/release}/queuebench
work=$(mktemp -d)
trap 'rm -rf "$work" "$figures"' EXIT

measure() { # ROUND CASE NAME SETTING FAULT
    cat >"$work/profile.toml" <<PROFILE
name = "fault-costs"
trials = 1
warm_up = "0s"
workload = { payload = "256B" }
phase = [
    { name = "steady", model = "open", rate = "500/s", duration = "2s" },
    { name = "saturate", model = "closed", in_flight = 100, duration = "2s" },
    { name = "broken", model = "open", rate = "100/s", duration = "2s", measured = false },
]
fault = [$5]
subjects.nats = { $4 }
PROFILE
    "$queuebench" run "$work/profile.toml" --via native --out "$work" >"$work/log" 2>&1 || { cat "$work/log" >&2; return 1; }
    line=$(python3 -c 'import json, sys
steady, saturate = json.load(sys.stdin)["subjects"][0]["trials"][0]["phases"][:2]
print(" p50_us=%.0f per_s=%.0f" % (steady["response_us"]["p50"], saturate["achieved_per_s"]))' <"$work/latest/result.json")
    echo "$2 $3$line"
    note "$1" "$2 p50" "$3" "$(value p50_us "$line")"
    note "$1" "$2 rate" "$3" "$(value per_s "$line")"
}

compare() { # CASE SETTING FAULT_KIND
    for round in $(seq "$rounds"); do
        measure "$round" "$1" plain "$2" ""
        measure "$round" "$1" breakable "$2" "{ at = '5s', kind = '$3', latency = '1ms', duration = '500ms' }"
    done
    ratio "$1 p50" breakable plain
    ratio "$1 rate" breakable plain
}

rounds=${1:-3}
compare links "replicas = 3" slow-link
compare writes "" slow-disk
compare flushes "durability = 'power-loss'" slow-disk
