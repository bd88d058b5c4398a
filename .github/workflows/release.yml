name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    strategy:
      matrix:
        # The oldest runners, so that the programs need no newer glibc than 2.35.
        runner: [ubuntu-22.04, ubuntu-22.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo build --release --locked -p queuebench -p queuebench-system --features queuebench/kafka-tls
      - run: target/release/queuebench compare queues --profile smoke --backends memory
      - name: Pack
        run: |
          name=queuebench-$GITHUB_REF_NAME-$(uname -m)-linux
          mkdir -p "$name/completions" dist
          cp target/release/{queuebench,kvnode,kvctl,clusternode} LICENSE README.md CHANGELOG.md "$name"
          for shell in bash fish zsh; do
            "$name/queuebench" completions "$shell" >"$name/completions/queuebench.$shell"
          done
          tar -czf "dist/$name.tar.gz" "$name"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum -- *.tar.gz >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." ./*.tar.gz SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
