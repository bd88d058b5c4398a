#!/usr/bin/env bash
# Posts to a running gateway, a hundred at a time, before a load is measured: warmup.sh [REQUESTS].
set -euo pipefail
gateway=${BASE_URL:-http://127.0.0.1:8080} left=${1:-1000}
while ((left > 0)); do
    some=$((left < 100 ? left : 100))
    curl -fsS --no-progress-meter --parallel -o /dev/null -d '{"source":"warm-up","data":"x"}' "$gateway/api/v1/ingest#[1-$some]"
    left=$((left - some))
done
