# The variables and functions of `.ci/run` and `.ci/long`.
# shellcheck shell=bash

export CARGO_TERM_COLOR=never
# Many tests expect an error or a panic, and a backtrace of a program of this size is slow to print.
export RUST_BACKTRACE=0
# The bundled librdkafka ignores cargo's profile. Unoptimised, it compiles three times as fast.
export CFLAGS="-g0 -O0"
# Every step builds with the same features, or cargo would build anew.
export FEATURES=queuebench/journeys,queuebench/kafka-tls

tools=${XDG_CACHE_HOME:-$HOME/.cache}/queuebench-ci
export PATH=$PATH:$tools/bin QUEUEBENCH_NATS_SERVER=${QUEUEBENCH_NATS_SERVER:-$tools/nats-server}

# A server that cannot start fails its run instead of being skipped.
export QUEUEBENCH_REQUIRE=all
# The tests start dozens of Kafka brokers for some seconds each. That is too short to repay Java's optimising compiler or
# its concurrent collector, and the same classes need no verifying each time.
export QUEUEBENCH_KAFKA_JAVA_OPTIONS="-XX:TieredStopAtLevel=1 -XX:-UseG1GC -XX:+UseSerialGC \
    -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote"

step_times=''
failures=''
failed=false

# The seconds for which the machine's cores have been busy, idle, and taken by its host. Those of a process would leave out
# containers.
core_seconds() {
    awk -v ticks="$(getconf CLK_TCK)" \
        'NR == 1 { printf "%d %d %d\n", ($2 + $3 + $4 + $7 + $8) / ticks, ($5 + $6) / ticks, $9 / ticks }' /proc/stat
}
core_seconds_at_start=$(core_seconds)

time_row() { # ELAPSED CORE_SECONDS_BEFORE TITLE
    local before now
    read -ra before <<<"$2"
    read -ra now < <(core_seconds)
    printf '%8d %6d %6d %7d  %s' "$1" $((now[0] - before[0])) $((now[1] - before[1])) $((now[2] - before[2])) "$3"
}

# Runs a step and notes its time. A failed step does not hide what the later ones would find.
step() { # TITLE COMMAND...
    local start=$SECONDS began=$EPOCHSECONDS outcome='' log cores
    cores=$(core_seconds)
    log=$(mktemp)
    printf '\n== %s (%d s)\n' "$1" $start
    if ! "${@:2}" > >(tee "$log") 2>&1; then
        outcome=' FAILED' failed=true
        .ci/support/last-lines reports/runs -newermt "@$began"
        failures+="== what failed in: $1"$'\n'$(failed_tests "$log")$'\n'
    fi
    rm "$log"
    step_times+=$(time_row $((SECONDS - start)) "$cores" "$1$outcome")$'\n'
}

# Names the tests that failed, with their messages, and those that never ended.
failed_tests() { # LOG
    grep -E -A3 '^thread .* panicked| (FAIL|TIMEOUT) \[|^error' "$1" | cut -c1-400 | tail -n 40
    awk '/^test .* has been running/ { slow[$2] } /^test .* \.\.\. / { delete slow[$2] }
        END { for (name in slow) print "never ended: " name }' "$1"
}

# A step that the later ones build on.
needed_step() { # TITLE COMMAND...
    step "$@"
    ! $failed || finish
}

# Much of `.ci/support/install-tools` waits for downloads, so it runs beside the build.
install_and_build() {
    needed_step "Debian's packages" .ci/support/install-debian
    needed_step "container engine" start_engine
    needed_step "the build, other tools, and the servers' images" together install_tools build_tests
}

install_tools() { .ci/support/install-tools "$tools"; }

build_tests() (time cargo test --workspace --locked --features "$FEATURES" --no-run)

# Runs two commands at once, and fails if one does. The output of the first follows that of the second.
together() { # 'SCRIPT FLAGS' COMMAND...
    local log first status=0
    log=$(mktemp)
    $1 &>"$log" &
    first=$!
    "${@:2}" || status=1
    wait $first || status=1
    cat "$log"
    rm "$log"
    return $status
}

# Starts a script on the CPU time that the next steps leave idle. `await_beside` prints its output, and fails if it does.
start_beside() { # SCRIPT
    beside_log=$(mktemp)
    # Linux may share the CPU among sessions and containers before it looks at a priority. So the session needs one too.
    setsid chrt --idle 0 bash -c 'echo 19 2>/dev/null >/proc/self/autogroup; time "$0"' "$1" &>"$beside_log" &
    beside=$!
}

await_beside() {
    local status=0
    wait "$beside" || status=$?
    beside=''
    cat "$beside_log"
    rm "$beside_log"
    return $status
}

beside='' engine=''
stop_what_we_started() {
    [ -z "$beside" ] || kill -- "-$beside" 2>/dev/null || true
    [ -z "$engine" ] || { kill "$engine" && wait "$engine"; } 2>/dev/null || true
}
trap stop_what_we_started EXIT

# A host may keep only the end of the output, so that repeats what failed.
finish() {
    printf '\n%s== the seconds of each step\n elapsed    CPU   idle  stolen\n%s' "$failures" "$step_times"
    time_row $SECONDS "$core_seconds_at_start" 'in all'
    echo
    ! $failed || exit 1
}

# In version 2, only a cgroup without processes passes its controllers on, unless it is the machine's root. The root that a
# container sees is not, so its processes move into a child. Only the machine's root lacks `cgroup.type`.
nest_cgroups() {
    local root=/sys/fs/cgroup pid controller
    [ -e $root/cgroup.type ] && [ -z "$(<$root/cgroup.subtree_control)" ] || return 0
    mkdir -p $root/ci
    for pid in $(<$root/cgroup.procs); do
        # It may have ended.
        echo "$pid" 2>/dev/null >$root/ci/cgroup.procs || true
    done
    for controller in $(<$root/cgroup.controllers); do
        echo "+$controller" >$root/cgroup.subtree_control
    done
}

# Starts a container engine unless one answers. An engine that we start stops with us.
start_engine() {
    docker info >/dev/null 2>&1 && return
    nest_cgroups
    local log
    log=$(mktemp)
    dockerd ${DOCKER_HOST:+--host "$DOCKER_HOST"} >"$log" 2>&1 &
    engine=$!
    for _ in $(seq 60); do
        docker info >/dev/null 2>&1 && return
        sleep 1
    done
    tail -n 20 "$log"
    return 1
}
