#!/usr/bin/env bash
# Starts compose.yaml once, with an image of the prebuilt program ($PROGRAMS, target/debug): all three
# nodes must be ready, and healthy by the file's own check. Needs a container engine, docker compose or
# docker-compose, and no registry. It uses its own ports, volumes and image, so it does not disturb a running cluster
# from the same file.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
programs=${PROGRAMS:-$here/../../../target/debug}
project=clusternode-check-$$
work=$(mktemp -d)

compose=(docker compose)
"${compose[@]}" version >/dev/null 2>&1 || compose=(docker-compose)
compose+=(--project-name "$project" --file "$work/compose.yaml")
finish() {
    "${compose[@]}" down --volumes --timeout 5 >/dev/null 2>&1 || true
    docker image rm --force "$project" >/dev/null 2>&1 || true
    rm -rf "$work"
}
trap finish EXIT

# Compose v1 does not support a project name in the file. Ports are published on any free host port.
sed -e '/^name:/d' -e 's/"127.0.0.1:[0-9]*:/"127.0.0.1::/g' -e "s|image: .*|image: $project|" \
    "$here/compose.yaml" >"$work/compose.yaml"
env -i PATH="$PATH" HOME="$HOME" "${compose[@]}" config --quiet

# The program, the health check's tools, and their shared libraries.
mkdir -p "$work/root/usr/local/bin" "$work/root/data"
cp "$programs/clusternode" "$work/root/usr/local/bin/program"
chown 10001 "$work/root/data"
tools=$(command -v bash head grep)
libraries=$(for program in "$programs/clusternode" $tools; do ldd "$program"; done | grep -o '/[^ ]*' | sort -u)
for file in $tools $libraries; do
    install -D "$(realpath "$file")" "$work/root$file"
done
tar -C "$work/root" -c . |
    docker import --change 'ENTRYPOINT ["/usr/local/bin/program"]' --change 'USER 10001' --change "ENV PATH=$PATH" \
        - "$project" >/dev/null

"${compose[@]}" up --detach --no-build >"$work/up.log" 2>&1 || { cat "$work/up.log" >&2; exit 1; }
# Retries until it succeeds; a cluster takes some seconds to form.
wait_for() {
    for _ in $(seq 300); do
        "${@:2}" >/dev/null 2>&1 && return
        sleep 0.2
    done
    echo "error: not within a minute: $1" >&2
    "${compose[@]}" logs --tail 20 >&2
    exit 1
}
is_healthy() { [[ $(docker inspect --format '{{.State.Health.Status}}' "$1") == healthy ]]; }
for node in node1 node2 node3; do
    address=$("${compose[@]}" port "$node" 8080)
    wait_for "$node is ready" curl --fail --silent "http://$address/ready"
    wait_for "$node is healthy" is_healthy "$("${compose[@]}" ps -q "$node")"
done
echo "three nodes of $(basename "$here")/compose.yaml are ready and healthy"
