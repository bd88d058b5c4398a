#!/usr/bin/env bash
# Checks that every Justfile recipe can run and names only existing files and targets, and that every recipe named in
# the docs exists. Starts nothing; recipes_live.sh runs some.
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
fail() { echo "error: $*" >&2; exit 1; }

# Lists each recipe with a placeholder for each required argument.
just --dump --dump-format json | python3 -c '
import json, sys
for name, recipe in json.load(sys.stdin)["recipes"].items():
    print(name, *("memory" for given in recipe["parameters"] if given["default"] is None and given["kind"] != "star"))
' >"$work/recipes"
while read -ra recipe; do
    just --dry-run "${recipe[@]}" 2>>"$work/commands" || fail "just ${recipe[*]}: $(tail -n 1 "$work/commands")"
done <"$work/recipes"
! grep -nE '\{\{ *[A-Z_]+ *\}\}' Justfile system/deploy/*.just ||
    fail 'the shell would split this argument; write "$@" or {{quote(NAME)}}'
for file in $(grep -ohE '\b(system|benches)/[a-z0-9_./-]+\.(sh|py|yaml)\b|\.ci/[a-z/-]+' "$work/commands" | sort -u); do
    [[ -e $file && ($file == *.yaml || -x $file) ]] || fail "a recipe names $file, which cannot be run"
done
cargo metadata --no-deps --format-version 1 --locked >"$work/targets"
for target in $(grep -ohE -- '--(bin|example|test) [a-z][a-z0-9_-]+' "$work/commands" | sed 's/.* //' | sort -u); do
    grep -q "\"name\":\"$target\"" "$work/targets" || fail "a recipe names the target $target, which does not exist"
done

# Cargo must get one `--`: the tests take a second one for the start of their filters, and then none runs.
mkdir "$work/bin"
printf '#!/bin/sh\necho "$*"\n' >"$work/bin/cargo"
chmod +x "$work/bin/cargo"
rest="--skip ::timed_ --skip long_check_"
while IFS='|' read -r given wanted; do
    # shellcheck disable=SC2086 # The arguments are split on purpose.
    calls=$(PATH=$work/bin:$PATH just integration-test $given 2>/dev/null | cut -d ' ' -f 5- | uniq)
    [[ $calls == "$wanted" ]] || fail "just integration-test $given gives cargo: $calls"
done <<END
|-- --include-ignored $rest
--release grpc|--release grpc -- --include-ignored $rest
-- --nocapture|-- --include-ignored $rest --nocapture
grpc -- --ignored|grpc -- $rest --ignored
END

# Scripts of existing deployments call these by name.
known="all build proto clean run-local switch-queue test test-coverage bench integration-test load-test docker-build
    docker-up docker-down docker-logs lint fmt tidy grpc-server profile-complete test-network demo docker-up-full
    health-check load-test-quick phase4-install phase4-check phase4-run phase4-demo phase4-smoke phase4-load phase4-spike
    phase4-soak phase4-monitoring phase4-monitoring-down phase4-analyze phase4-clean phase4-help"
for name in $known $(grep -ohE '(`|^ {4})just [a-z][a-z0-9-]+' README.md CHANGELOG.md docs/*.md docs/*/*.md | sed 's/.* //'); do
    grep -qE "^$name( |$)" "$work/recipes" || fail "there is no recipe $name"
done
echo "$(wc -l <"$work/recipes") recipes"
