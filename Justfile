# Short recipes; each calls cargo. `just` lists them, beginning with the six that have no group.

# Recipes pass on "$@", which keeps an argument such as 'p99 < 100ms' whole. Only bash can slice it.
set positional-arguments
set shell := ["bash", "-cu"]

[private]
list:
    @{{quote(just_executable())}} --list --unsorted

# Compare the four queues on this machine and draw the report.
compare-queues *ARGS:
    cargo compare-queues "$@"

# Regenerate a run's report: `just report reports/runs/latest`.
report RUN="reports/runs/latest" *ARGS:
    cargo queuebench report {{quote(RUN)}} "${@:2}"

# All tests that need only this machine.
test *ARGS:
    cargo test --workspace "$@"

# Apply automatic fixes.
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# Format, lints, documentation and the plain tests, without writing to the tree.
verify:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets --locked -- -D warnings
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked
    INSTA_UPDATE=no PROPTEST_DISABLE_FAILURE_PERSISTENCE=true cargo test --workspace --locked

# p95 and throughput of the queues, the pipeline and the store; then criterion's loops.
bench *ARGS:
    cargo bench "$@"

# Start one subject's servers and print the address: `just up nats`.
[group('servers')]
up SUBJECT *ARGS:
    cargo queuebench up {{quote(SUBJECT)}} "${@:2}"

# Every test, also with brokers, containers, mounts and Kubernetes; needs root and cargo-nextest.
[group('longer checks')]
test-all $FEATURES="queuebench/journeys,queuebench/kafka-tls":
    cargo test --workspace --features "$FEATURES"
    .ci/tests/servers
    QUEUEBENCH_RELEASED_PROGRAM=$(.ci/support/released-program) .ci/tests/servers --long
    .ci/tests/servers --kafka
    .ci/tests/servers --timed
    .ci/tests/example
    .ci/tests/example --long
    .ci/checks/kubernetes --long

# Run COUNT generated scenarios from SEED on, with real servers; see docs/CONTRIBUTING.md.
[group('longer checks')]
scenarios SEED COUNT *ARGS:
    cargo build -p queuebench
    python3 -m harness.scenarios {{quote(SEED)}} {{quote(COUNT)}} "${@:3}"

# The long kill test of key-value nodes: 200 kills.
[group('longer checks')]
test-faults *ARGS:
    QUEUEBENCH_KV_KILLS=200 cargo test --workspace --test raft nodes_are_killed_under_load "$@" -- --ignored --nocapture

# Every named fault on three replicas of each broker, Kafka with acks = 1, then 50 power cuts of our store; about an hour.
[group('longer checks')]
test-production *ARGS:
    for fault in kill-leader kill-follower pause-leader cut-leader slow-link slow-disk full-disk power-cut rolling-restart; do cargo compare-queues --backends nats,kafka,rabbitmq,postgres --replicas 3 --profile failover --trials 1 --require all --faults $fault "$@" || exit; done
    cargo test --workspace --test cli kafka:: -- --ignored
    cargo test --workspace --test servers settings:: -- --ignored
    QUEUEBENCH_POWER_CUTS=50 cargo test --workspace --test cli all_members_lose_power -- --ignored

# Pauses and kills each of three replicas, and holds our client's outage against a fresh client's; ten minutes.
[group('longer checks')]
test-outages BACKENDS="nats,kafka,rabbitmq,postgres":
    QUEUEBENCH_OUTAGES={{quote(BACKENDS)}} cargo test --workspace --test queues outages:: -- --ignored --nocapture

# 50 fail-overs of the key-value store and 20 leadership transfers, checked against the targets; needs an idle machine.
[group('longer checks')]
test-failover *ARGS:
    QUEUEBENCH_KV_FAILOVERS=50 cargo test --release -p queuebench-system --test raft kv_cluster::failover "$@" -- --include-ignored --nocapture --test-threads 1

# Memory of three nodes with KEYS keys of 256 B, and their recovery after a stop and a kill, against the targets.
[group('longer checks')]
test-restart KEYS="1000000" *ARGS:
    QUEUEBENCH_KV_KEYS={{quote(KEYS)}} cargo test --release -p queuebench-system --test raft a_million_keys "${@:2}" -- --ignored --nocapture

# 10,000 simulated membership storms, five minutes of kills and pauses of real nodes, and 24 timed failovers.
[group('longer checks')]
test-storms SEEDS="10000" SECONDS="300" *ARGS:
    QUEUEBENCH_SIM_SEEDS={{quote(SEEDS)}} cargo test --release -p queuebench-system --no-default-features --features cluster --test raft cluster_simulation:: "${@:3}" -- --include-ignored --nocapture
    QUEUEBENCH_STORM_SECONDS={{quote(SECONDS)}} cargo test --release -p queuebench-system --no-default-features --features cluster --test raft cluster_nodes::storm "${@:3}" -- --include-ignored --nocapture --test-threads 1

# Run the cluster example: kill one of three nodes under load, and check that no acknowledged write is lost.
[group('longer checks')]
cluster-examples:
    for mode in server-side sync-replication async-replication custom-data; do system/examples/cluster/run-$mode.sh; done

# Fuzz one parser; `ls harness/fuzz/targets` lists them (needs cargo-fuzz). A panic, a hang or 256 MB is a finding.
[group('longer checks')]
fuzz TARGET SECONDS="3600":
    cp Cargo.lock harness/fuzz && mkdir -p harness/fuzz/corpus/{{quote(TARGET)}}
    cd harness && cargo fuzz run --dev --sanitizer none {{quote(TARGET)}} fuzz/corpus/{{quote(TARGET)}} fuzz/seeds/{{quote(TARGET)}} -- -max_total_time={{quote(SECONDS)}} -rss_limit_mb=256 -timeout=30

# The checks of what seldom breaks: `just verify-long raft`. Without a part, `.ci/run` and then all of them.
[group('longer checks')]
verify-long *PARTS:
    [ $# -gt 0 ] || .ci/run
    .ci/run --long "$@"

# Load each backend for five minutes at half its top rate, and print what grows; about 35 minutes.
[group('measurements')]
growth *ARGS:
    cargo build --release
    benches/growth.py "$@"

# Overhead of the link proxies and the FUSE disk without faults; three minutes.
[group('measurements')]
fault-costs ROUNDS="3":
    cargo build --release
    benches/fault_costs.sh {{quote(ROUNDS)}}

# Short rounds on real servers: `calm`, beside a bursty `neighbour`, with cores kept `awake`, or both `lengths`.
[group('measurements')]
rounds CASE *ARGS:
    cargo build --release
    benches/rounds.py {{quote(CASE)}} "${@:2}"

# Messages per second and time to agree against the number of nodes, up to a hundred, simulated.
[group('measurements')]
cluster-scale:
    cargo test --release -p queuebench-system --no-default-features --features cluster --test raft -- hundred_nodes_agree a_death_is_agreed --include-ignored --nocapture --test-threads 1

# Package every crate, and run the main job and the README's load test from the packages.
[group('upkeep')]
packages:
    .ci/release/packages

# Licences, sources and advisories of the dependencies (needs cargo-deny).
[group('upkeep')]
deny:
    cargo deny check

import 'system/deploy/pipeline.just'
