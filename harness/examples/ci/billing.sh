#!/usr/bin/env bash
# Starts the example service of the checkout that it runs in, and loads it. Write one like it for your own service.
#
#   billing.sh SERVER=ADDRESS [ARGUMENT of `queuebench load`]...
set -euo pipefail
broker=${1:?want a broker, like redis=127.0.0.1:6379}
shift

log=$(mktemp)
python3 harness/examples/service/billing.py "$broker" --work-ms 40 >/dev/null 2>"$log" &
service=$!
trap 'kill "$service" 2>/dev/null && wait "$service" || true; rm "$log"' EXIT
until grep -q 'billing is ready' "$log"; do
    if ((SECONDS > 60)) || ! kill -0 "$service" 2>/dev/null; then
        cat "$log" >&2
        echo "error: billing did not get ready" >&2
        exit 1
    fi
    sleep 0.1
done

# The message comes from beside this script, so both checkouts get the same one.
queuebench load --at "$broker" --to orders --results invoices --match body.order_id --group billing \
    --message "$(dirname "$0")/../service/order.json" --rate 10/s --duration "${DURATION:-10s}" "$@"
