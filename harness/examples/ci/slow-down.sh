#!/usr/bin/env bash
# Exits with 3 if a queue acknowledges or delivers more slowly than in last week's baseline run.
#
#   slow-down.sh KEPT [arguments of `queuebench compare queues`]
#
# KEPT is a folder that the CI keeps between jobs. It holds one baseline per machine type, because only runs on the
# same type are comparable. A baseline is replaced when it is a week old.
set -euo pipefail
kept=${1:?the folder that is kept between jobs}
shift
queuebench=${QUEUEBENCH:-queuebench}

machine=$(grep -m 1 'model name' /proc/cpuinfo | cksum | cut -d ' ' -f 1)-$(nproc)
baseline=$kept/$machine
held=()
if [ -e "$baseline/result.json" ]; then
    held=(--baseline "$baseline" --gate '*.*.response_p95_us <= 1.1x baseline'
        --gate '*.*.end_to_end_p95_us <= 1.1x baseline')
fi
"$queuebench" compare queues "$@" "${held[@]}"

if [ -z "${held[*]}" ] || [ -n "$(find "$baseline/result.json" -mtime +6)" ]; then
    mkdir -p "$baseline"
    cp reports/runs/latest/{result.json,histograms.hlog} "$baseline"
fi
