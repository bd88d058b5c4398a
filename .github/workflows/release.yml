name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  name:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      image: ${{ steps.name.outputs.image }}
    steps:
      # The name of an image has no capitals.
      - id: name
        run: echo "image=ghcr.io/${GITHUB_REPOSITORY,,}:$GITHUB_REF_NAME" >>"$GITHUB_OUTPUT"
  build:
    needs: name
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    # Ubuntu 22.04 with compilers, so that the programs need no newer glibc than 2.35.
    container: buildpack-deps:jammy
    defaults:
      run:
        shell: bash
    env:
      CARGO_HOME: /opt/cargo
      RUSTUP_HOME: /opt/rustup
      # The program's default for `--image`.
      QUEUEBENCH_IMAGE: ${{ needs.name.outputs.image }}
    steps:
      - uses: actions/checkout@v6
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install the Rust of rust-toolchain.toml
        run: |
          curl --proto '=https' -fsS https://sh.rustup.rs | sh -s -- -y --no-modify-path --profile minimal --default-toolchain none
          "$CARGO_HOME/bin/rustup" toolchain install
          echo "$CARGO_HOME/bin" >>"$GITHUB_PATH"
      - run: cargo build --release --locked -p queuebench -p queuebench-system --features queuebench/kafka-tls
      - run: target/release/queuebench compare queues --profile smoke --backends memory
      - name: The pods get the release's image
        run: |
          target/release/queuebench compare queues --backends nats --at nats=nats:4222 --on kubernetes --dry-run >"$RUNNER_TEMP/job.json"
          grep -F "$QUEUEBENCH_IMAGE" "$RUNNER_TEMP/job.json"
      - run: .ci/release/pack-programs "$GITHUB_REF_NAME-$(uname -m)-linux"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: dist
  macos:
    needs: name
    runs-on: macos-15
    timeout-minutes: 60
    env:
      QUEUEBENCH_IMAGE: ${{ needs.name.outputs.image }}
      # macOS has no OpenSSL, so the program takes the runner's with it.
      OPENSSL_STATIC: "1"
    steps:
      - uses: actions/checkout@v6
      - run: OPENSSL_DIR=$(brew --prefix openssl@3) cargo build --release --locked -p queuebench -p queuebench-system --features queuebench/kafka-tls
      - run: target/release/queuebench compare queues --profile smoke --backends memory
      - name: The program needs only the system's libraries
        run: "! otool -L target/release/queuebench | grep /opt/homebrew"
      - run: .ci/release/pack-programs "$GITHUB_REF_NAME-aarch64-macos"
      - uses: actions/upload-artifact@v7
        with:
          name: macos
          path: dist
  image:
    needs: [name, build]
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, architecture: amd64 }
          - { runner: ubuntu-24.04-arm, architecture: arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    env:
      IMAGE: ${{ needs.name.outputs.image }}-${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: ${{ matrix.runner }}
          path: ${{ runner.temp }}/dist
      - run: tar -xzf "$RUNNER_TEMP"/dist/*.tar.gz -C "$RUNNER_TEMP/dist" --strip-components 1
      - run: .ci/release/pack-image "$RUNNER_TEMP/dist/queuebench" "$IMAGE" --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - run: docker run --rm "$IMAGE" compare queues --profile smoke --trials 1 --backends memory
      - run: docker run --rm --entrypoint sh "$IMAGE" -c 'kubectl version --client && ssh -G localhost'
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: docker push "$IMAGE"
  # Gives both images one name.
  manifest:
    needs: [name, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    env:
      IMAGE: ${{ needs.name.outputs.image }}
    steps:
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: docker buildx imagetools create --tag "$IMAGE" "$IMAGE-amd64" "$IMAGE-arm64"
  draft:
    # The programs name the image, so there is no release without it. The port to macOS does not hold one back.
    needs: [manifest, macos]
    if: ${{ !cancelled() && needs.manifest.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - run: sha256sum -- *.tar.gz >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." ./*.tar.gz SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
