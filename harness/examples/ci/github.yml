# GitHub Actions: .github/workflows/slow-down.yml
name: slow-down
on: [pull_request]
permissions:
  contents: read
jobs:
  # One job measures both the base and the change, since two hosted runners differ.
  slow-down:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    services:
      redis:
        image: redis:8
        ports: ["6379:6379"]
    steps:
      - uses: actions/checkout@v6
        with:
          # The job checks out the base too.
          fetch-depth: 0
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: pip install -r harness/examples/service/requirements.txt
      # In your own repository: cargo install --git URL --locked queuebench
      - run: cargo install --path harness --locked
      # The script also writes the job's summary.
      - run: harness/examples/ci/base-and-change.sh "origin/$GITHUB_BASE_REF" harness/examples/ci/billing.sh redis=127.0.0.1:6379
      # It has junit.xml, and the pages of both runs.
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: slow-down
          path: reports/runs/slow-down/
