#!/usr/bin/env bash
# Checks the deployment files with the real tools: promtool (configuration, rules, a test that fires every alert),
# amtool, compose, helm (lint, and the chart rendered for every queue and validated against the Kubernetes schemas),
# just (recipes*.sh), and a live Prometheus that scrapes the real programs and a node-exporter: every series that a rule
# or a panel names must be in it, and every panel's expression must give a value. A real OpenTelemetry collector must
# receive a span for one record from every service, in one trace.
#
# compose_live.sh starts the compose files.
#
# Programs come from $PROGRAMS (target/debug). A missing tool is reported and skipped; with
# QUEUEBENCH_REQUIRE_TOOLS="promtool prometheus helm" its absence is a failure.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
work=$(mktemp -d)
logs=$work
source "$here/programs.sh"
finish() {
    stop_all
    rm -rf "$work"
}
trap finish EXIT

left_out=()
have() {
    command -v "$1" >/dev/null 2>&1 && return
    left_out+=("$1")
    if [[ " ${QUEUEBENCH_REQUIRE_TOOLS-} " == *" $1 "* ]]; then
        echo "error: $1 is required and not installed" >&2
        exit 1
    fi
    return 1
}

if have promtool; then
    echo "== promtool"
    promtool check config "$here/prometheus/prometheus.yaml"
    promtool test rules "$here/prometheus/rules_test.yaml"
    # Every alert needs a test that fires it.
    for alert in $(sed -n 's/.*- alert: //p' "$here/prometheus/rules.yaml"); do
        grep -q "alertname: $alert$" "$here/prometheus/rules_test.yaml" || { echo "error: no test lets $alert fire" >&2; exit 1; }
    done
fi
if have amtool; then
    amtool check-config "$here/alertmanager/alertmanager.yaml"
fi
if have helm; then
    echo "== helm"
    helm lint --strict "$here/helm" --set queue.type=nats
    render() { helm template check "$here/helm" --kube-version 1.34.0 --set queue.type=nats "$@"; }
    if said=$(helm template check "$here/helm" --kube-version 1.34.0 2>&1) || [[ $said != *"set queue.type"* ]]; then
        echo "error: the chart does not ask for the queue's type" >&2
        exit 1
    fi
    for queue in memory nats kafka composite; do
        render --set "queue.type=$queue" >"$work/$queue.yaml"
        for kind in Deployment Service HorizontalPodAutoscaler PodDisruptionBudget NetworkPolicy; do
            grep -q "^kind: $kind$" "$work/$queue.yaml" || { echo "error: no $kind over $queue" >&2; exit 1; }
        done
    done
    if grep ' image: ' "$work"/*.yaml | grep -v ' image: localhost/queuebench/'; then
        echo "error: by default the chart pulls an image that is not ours" >&2
        exit 1
    fi
    # A mistyped key would leave its default.
    for wrong in queue.type=rabbit queue.typ=nats gateway.replicas=two processor.wrokers=3 replicas=1; do
        if render --set "$wrong" >/dev/null 2>&1; then
            echo "error: the chart takes $wrong" >&2
            exit 1
        fi
    done
    # The gateway and the gRPC server get the token and the certificate; scrapers use a port that needs no token.
    render --set gateway.bearerTokenSecret.name=edge \
        --set gateway.tlsSecret=edge >"$work/locked.yaml"
    for wanted in "2 name: API_BEARER_TOKEN_FILE" "4 secretName: edge" '1 METRICS_PORT, value: "9080"' \
        '1 prometheus.io/port: "9080"' "0 port: 9080"; do
        (($(grep -c -- "${wanted#* }" "$work/locked.yaml") == ${wanted%% *})) ||
            { echo "error: with token and certificate, the chart should have ${wanted%% *} of: ${wanted#* }" >&2; exit 1; }
    done
    # Only the public ports are open to all. Each inner port has a rule that names its callers, or has no rule.
    printf 'networkPolicy: { allowFrom: [{ podSelector: { matchLabels: { app: scraper } } }] }\n' >"$work/scraper"
    render --show-only templates/network-policy.yaml >"$work/closed.yaml"
    render --show-only templates/network-policy.yaml --values "$work/scraper" >"$work/scraped.yaml"
    for wanted in "closed 4 kind: NetworkPolicy" "closed 4 port: " "closed 2 from:" "closed 4 - podSelector:" \
        "scraped 6 port: " "scraped 4 from:" "scraped 4 app: scraper" "nats 4 name: BIND_HOST"; do
        read -r file count text <<<"$wanted"
        (($(grep -c -- "$text" "$work/$file.yaml") == count)) ||
            { echo "error: the chart, $file, should have $count of: $text" >&2; exit 1; }
    done
    # Passwords come from secrets and appear in no template; extra variables reach every pod.
    printf 'extraEnv: [{ name: MAX_CONNECTIONS, value: "99" }]\ngateway: { extraEnv: [{ name: API_ONLY, value: "1" }] }\n' >"$work/extra"
    render --values "$work/extra" --set queue.type=composite \
        --set queue.natsUrlSecret.name=nats-login --set queue.kafkaLoginSecret.name=kafka-login >"$work/secret.yaml"
    for wanted in "1 name: nats-login" "2 name: kafka-login" "0 nats://" "4 name: MAX_CONNECTIONS" "1 name: API_ONLY"; do
        (($(grep -c -- "${wanted#* }" "$work/secret.yaml") == ${wanted%% *})) ||
            { echo "error: with secrets and variables, the chart should have ${wanted%% *} of: ${wanted#* }" >&2; exit 1; }
    done
    # A node with the only pod of a service can be drained.
    if grep -q minAvailable "$work/memory.yaml"; then
        echo "error: the disruption budget of a single replica blocks the draining of its node" >&2
        exit 1
    fi
    # Helm shows the notes only on install, which needs a cluster, so render them as an ordinary template.
    cp -r "$here/helm" "$work/noted"
    mv "$work/noted/templates/NOTES.txt" "$work/noted/notes"
    printf 'kind: ConfigMap\ndata: { notes: {{ tpl (.Files.Get "notes") . | quote }} }\n' >"$work/noted/templates/notes.yaml"
    helm template check "$work/noted" --kube-version 1.34.0 --set queue.type=memory --show-only templates/notes.yaml |
        grep -q "lost with it" ||
        { echo "error: the notes do not say what several memory queues mean" >&2; exit 1; }
    printf 'queue: { size: 2000000 }\n' >"$work/large"
    render --values "$work/large" >"$work/large.yaml"
    grep -q 'QUEUE_SIZE, value: "2000000"' "$work/large.yaml" || { echo "error: a large queue has no integer" >&2; exit 1; }
    if have kubernetes-validate; then
        kubernetes-validate --strict --quiet -k 1.34 "$work"/*.yaml "$here"/cluster/statefulset.yaml
    fi
fi

# Docker's compose plugin, or else Debian's package, which is too old for the top-level `name`.
compose_config() { # FILE FLAG…
    local file=$1
    shift
    # With no variables set, the usual way to start it.
    if docker compose version >/dev/null 2>&1; then
        env -i PATH="$PATH" HOME="$HOME" docker compose -f "$file" "$@" config --quiet
    else
        sed '/^name:/d' "$file" |
            env -i PATH="$PATH" HOME="$HOME" docker-compose -f - --project-directory "$(dirname "$file")" "$@" config --quiet
    fi
}
if docker compose version >/dev/null 2>&1 || have docker-compose; then
    echo "== compose"
    while read -r file; do
        compose_config "$file"
        for profile in $(sed -n 's/^ *profiles: \[\(.*\)\]/\1/p' "$file" | tr -d ' ' | tr , '\n' | sort -u); do
            compose_config "$file" --profile "$profile"
        done
    done < <(find "$here" -name '*compose.yaml')
    # The images are not built here: each takes minutes and needs base images from a registry. This only checks
    # that their inputs exist.
    for program in $(sed -n 's/.*PROGRAM: \([a-z-]*\).*/\1/p' "$here/compose.yaml" | sort -u); do
        [[ -x ${PROGRAMS:-$root/target/debug}/$program ]] || { echo "error: compose builds $program, which is no program" >&2; exit 1; }
    done
fi

if have just; then
    echo "== recipes"
    # One of the recipes needs ab.
    have ab || true
    "$here/recipes.sh"
    "$here/recipes_live.sh"
fi

if have prometheus && have promtool; then
    echo "== live scrape"
    start processor PROCESSOR_PORT=0
    processor=$address
    start ingest INGEST_PORT=0 "PROCESSOR_URL=http://$processor"
    ingest=$address
    start api-gateway API_PORT=0 "INGEST_URL=http://$ingest" "PROCESSOR_URL=http://$processor"
    gateway=$address
    start grpc-server GRPC_ADDR=127.0.0.1:0 GRPC_HTTP_PORT=0 "PROCESSOR_URL=http://$processor"
    grpc=$address
    exporter=
    if have prometheus-node-exporter; then
        port=$((20000 + RANDOM % 10000))
        prometheus-node-exporter --web.listen-address="127.0.0.1:$port" >"$work/node.log" 2>&1 &
        pids+=($!)
        exporter=127.0.0.1:$port
    fi
    {
        printf 'global: { scrape_interval: 1s, evaluation_interval: 1s }\nrule_files: [%s]\nscrape_configs:\n' \
            "$here/prometheus/rules.yaml"
        for job in "api-gateway $gateway" "ingest-service $ingest" "processor-service $processor" \
            "grpc-service $grpc" ${exporter:+"node-exporter $exporter"}; do
            printf '  - { job_name: %s, static_configs: [{ targets: ["%s"] }] }\n' "${job% *}" "${job#* }"
        done
    } >"$work/prometheus.yaml"
    port=$((30000 + RANDOM % 10000))
    prometheus --config.file="$work/prometheus.yaml" --storage.tsdb.path="$work/data" \
        --web.listen-address="127.0.0.1:$port" >"$work/prometheus.log" 2>&1 &
    pids+=($!)
    server=http://127.0.0.1:$port
    ask() { promtool query instant "$server" "$1" 2>/dev/null; }
    # Panels show rates over a minute, which take two scrapes with requests between them.
    for _ in $(seq 8); do
        curl -fsS -d '{"source":"check","data":"x"}' "http://$gateway/api/v1/ingest" >/dev/null
        curl -sS -d '{' "http://$gateway/ingest" >/dev/null
        sleep 1
    done
    missing=0
    names=$(grep -ohE '\b(up|(node|process|tokio|queue|processor|ingest|gateway|http|upstream)_[a-zA-Z_]+)\b' \
        <(sed -n '/expr:/,/for:\|labels:/p' "$here/prometheus/rules.yaml") \
        <(grep -h '"expr"' "$here"/grafana/dashboards/*.json) | grep -v '^ingest_service' | sort -u)
    for name in $names; do
        [[ $name == node_* && -z $exporter ]] && continue
        [[ -n $(ask "$name") ]] || { echo "error: nothing exposes $name" >&2; missing=1; }
    done
    while read -r expression; do
        [[ -n $(ask "$expression") ]] || { echo "error: the panel of $expression is empty" >&2; missing=1; }
    done < <(sed -n 's/^ *"expr": "\(.*\)",\{0,1\}$/\1/p' "$here"/grafana/dashboards/*.json | sed 's/\\"/"/g')
    ((missing == 0))
    echo "$(wc -w <<<"$names") series are scraped and every panel has a value"
fi
PATH=$PATH:$root/target/otelcol
if have otelcol; then
    echo "== traces"
    "$here/scripts/traces.sh"
fi
((${#left_out[@]} == 0)) || echo "left out, not installed: ${left_out[*]}"
