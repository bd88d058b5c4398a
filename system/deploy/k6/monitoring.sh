# shellcheck shell=bash
# Sourced by run.sh: monitors a suite, and stops with it unless KEEP_MONITORING=true.
#
# A compose deployment uses its own Prometheus and Grafana. Local programs get a local Prometheus, if one is
# installed: it reads the current targets from $out/targets.json and keeps its data in $out/prometheus for later
# analysis.

prometheus_pid= prometheus_address=127.0.0.1:${PROMETHEUS_PORT:-9090}

stack() { # up | rm, with flags
    docker compose -f "$here/../compose.yaml" --profile monitoring "$@" \
        prometheus alertmanager grafana node-exporter cadvisor
}

# Waits a minute at most for each address.
answers() {
    local url
    for url in "$@"; do
        for _ in $(seq 30); do
            curl -fsS -o /dev/null "$url" 2>/dev/null && continue 2
            sleep 2
        done
        echo "error: nothing answers at $url" >&2
        return 1
    done
}

# Sets the current targets, given as JOB=ADDRESS.
watch_services() {
    local service entries=()
    for service in "$@"; do
        entries+=("{\"targets\":[\"${service#*=}\"],\"labels\":{\"job\":\"${service%%=*}\"}}")
    done
    # Replaced atomically, since Prometheus reloads it on every change.
    (IFS=,; echo "[${entries[*]}]") >"$out/targets.new"
    mv "$out/targets.new" "$out/targets.json"
}

start_monitoring() {
    if [[ -z $local_pipeline ]]; then
        stack up --detach
        answers http://127.0.0.1:9090/-/ready http://127.0.0.1:3000/api/health
        return
    fi
    if ! command -v prometheus >/dev/null; then
        echo "prometheus is not installed: nothing watches this suite" >&2
        return
    fi
    watch_services
    cat >"$out/prometheus.yaml" <<YAML
global: { scrape_interval: 5s, evaluation_interval: 5s }
rule_files: ["$here/../prometheus/rules.yaml"]
scrape_configs:
  - { job_name: pipeline, file_sd_configs: [{ files: ["$out/targets.json"] }] }
YAML
    prometheus --config.file="$out/prometheus.yaml" --storage.tsdb.path="$out/prometheus" \
        --web.listen-address="$prometheus_address" >"$out/prometheus.log" 2>&1 &
    prometheus_pid=$!
    answers "http://$prometheus_address/-/ready"
}

stop_monitoring() {
    if [[ ${KEEP_MONITORING-} == true ]]; then
        echo "monitoring goes on${prometheus_pid:+ at http://$prometheus_address, as process $prometheus_pid}"
    elif [[ -z $local_pipeline ]]; then
        stack rm --stop --force
    elif [[ -n $prometheus_pid ]]; then
        kill "$prometheus_pid" 2>/dev/null || true
        wait "$prometheus_pid" || true
    fi
}
