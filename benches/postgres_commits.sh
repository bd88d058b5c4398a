#!/usr/bin/env bash
# Measures with pgbench what two habits of our clients cost PostgreSQL: postgres_commits.sh [ROUNDS]
#
# The stock client has a NOTIFY in each commit. The tuned client commits whatever waits, which at a low rate is little.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=benches/ratios.sh
. benches/ratios.sh
work=$(mktemp -d)
"${PROGRAMS:-target/release}/queuebench" up pgmq --via native >"$work/address" &
server=$!
trap 'kill -TERM $server; wait $server || true; rm -rf "$work" "$figures"' EXIT
until [[ -s $work/address ]]; do
    kill -0 $server
    sleep 0.2
done
[[ $(<"$work/address") =~ //postgres:(.*)@(.*):([0-9]+)/ ]]
export PGPASSWORD=${BASH_REMATCH[1]} PGHOST=${BASH_REMATCH[2]} PGPORT=${BASH_REMATCH[3]} PGUSER=postgres PGDATABASE=postgres

psql -q -o /dev/null -c "SELECT pgmq.create('bench')" \
    -c 'CREATE TABLE bench (seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, payload bytea)'

measure() { # ROUND SUBJECT CONNECTIONS MESSAGES STATEMENT
    psql -q -c 'TRUNCATE bench, pgmq.q_bench'
    commits=$(pgbench -n -M prepared -T 2 -c "$3" -f - <<<"$5" | sed -n 's/^tps = \([0-9]*\).*/\1/p')
    echo "round $1: $2 stores $((commits * $4)) messages/s"
    note "$1" messages/s "$2" $((commits * $4))
}

insert="WITH added AS (INSERT INTO bench (payload) VALUES (repeat('x', 256)::bytea)) SELECT"
document="jsonb_build_object('payload', repeat('x', 344))"
for round in $(seq "${1:-3}"); do
    # Two producers with the default pool have eight connections.
    measure "$round" plain 8 1 "$insert"
    measure "$round" notify 8 1 "$insert pg_notify('bench', '')"
    for batch in 1 10 500; do
        measure "$round" "pgmq-$batch" 2 "$batch" \
            "SELECT count(*) FROM pgmq.send_batch('bench', array_fill($document, ARRAY[$batch]))"
    done
done
ratio messages/s notify plain
ratio messages/s pgmq-1 pgmq-500
ratio messages/s pgmq-10 pgmq-500
