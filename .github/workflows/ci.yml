name: ci
on:
  push:
    branches: [main]
  pull_request:
  # Each night, the parts of `.ci/long` run too.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  commands:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      list: ${{ steps.list.outputs.list }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        env:
          # `.ci/checks/kubernetes` needs cgroup v1, which GitHub's own runners lack. The variable names a runner that has it.
          CGROUP_V1_RUNNER: ${{ vars.CGROUP_V1_RUNNER }}
        run: |
          commands=.ci/run
          if [[ $GITHUB_EVENT_NAME == schedule || $GITHUB_EVENT_NAME == workflow_dispatch ]]; then
            for part in $(.ci/long --list); do
              if [[ $part == kubernetes && -z $CGROUP_V1_RUNNER ]]; then
                echo "::notice::The part kubernetes does not run, because the variable CGROUP_V1_RUNNER names no runner."
              else
                commands+=$'\n'".ci/run --long $part"
              fi
            done
          fi
          echo "list=$(jq --raw-input --null-input --compact-output '[inputs]' <<<"$commands")" >>"$GITHUB_OUTPUT"
  test:
    needs: commands
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.commands.outputs.list) }}
    runs-on: ${{ endsWith(matrix.command, 'kubernetes') && vars.CGROUP_V1_RUNNER || 'ubuntu-24.04' }}
    # A private repository's runner has two cores, on which `.ci/run` takes about an hour without its downloads.
    timeout-minutes: 120
    # `.ci/run` wants Debian and root. It starts a container engine, FUSE and network namespaces of its own.
    container:
      image: rust:1.100.1-bookworm
      # The part `distance` wants over 4 GiB in /dev/shm, which would have 64 MB.
      options: --privileged --init --shm-size 5g
      volumes:
        # Docker, Podman and containerd cannot keep their layers on the container's own overlay.
        - /var/lib/docker
        - /var/tmp
        - /tmp
        - /usr/local/lib/android:/unused/android
    steps:
      # GitHub promises 14 GB, and the builds, the tools and the images need about as much.
      - if: runner.environment == 'github-hosted'
        run: find /unused/android -mindepth 1 -delete
      - uses: actions/checkout@v6
        with:
          # The parts `raft` and `released` read the last release from the history.
          fetch-depth: 0
      # The runner's user owns the clone, and git runs as root in the container.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # Ubuntu keeps user namespaces from ordinary users. PostgreSQL and the tests of mounts need them.
      - if: runner.environment == 'github-hosted'
        run: echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      # The example for Quix Streams needs the older Python. The last one is the default.
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.14
            3.15
      - uses: mamba-org/setup-micromamba@v2
      # Not the runner's engine, whose containers would see neither our files nor our loopback. Under `env`, the variable
      # would also reach the `docker exec` with which the runner starts each step.
      - run: DOCKER_HOST=unix:///run/queuebench-docker.sock ${{ matrix.command }}
  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v6
      - run: docker build -f harness/Dockerfile -t queuebench .
      - run: docker run --rm queuebench compare queues --profile smoke --backends memory
      - run: docker run --rm --entrypoint sh queuebench -c 'kubectl version --client && ssh -G localhost'
      # `.ci/run` has only look-alikes. Here the program pulls the official images, as the runner's ordinary user.
      - run: docker cp "$(docker create queuebench)":/usr/local/bin/queuebench "$RUNNER_TEMP"
      - run: >-
          "$RUNNER_TEMP/queuebench" compare queues --profile smoke --trials 1 --via docker --require all
          --backends nats,kafka,redis,postgres,pgmq,rabbitmq
      - run: >-
          "$RUNNER_TEMP/queuebench" compare kv --profile kv-smoke --trials 1 --via docker --require all
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    env:
      CARGO_PROFILE_DEV_DEBUG: "false"
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v2
      - name: Give the tests what Linux has by default
        run: |
          for last in 2 3; do sudo ifconfig lo0 alias "127.0.0.$last"; done
          sudo sysctl kern.ipc.somaxconn=4096
      - run: ulimit -n 10240 && cargo test --workspace --locked --no-fail-fast
      # These runners have no container engine.
      - if: ${{ !cancelled() }}
        run: >-
          target/debug/queuebench compare queues --profile smoke --trials 1 --via native --require all
          --durability process-crash --backends memory,nats,kafka,redis,postgres
      - if: ${{ !cancelled() }}
        run: target/debug/queuebench compare kv --profile kv-smoke --trials 1 --via native --require all
