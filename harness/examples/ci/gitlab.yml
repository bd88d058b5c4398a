# GitLab CI: a job of .gitlab-ci.yml. It measures both the base and the change, since two hosted runners differ.
slow-down:
  image: rust:1-trixie
  timeout: 45m
  services: [redis:8]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  variables:
    # The job checks out the base too.
    GIT_DEPTH: "0"
  before_script:
    - apt-get update && apt-get install -y --no-install-recommends python3-venv
    - python3 -m venv /tmp/venv && . /tmp/venv/bin/activate
    - pip install -r harness/examples/service/requirements.txt
    # In your own repository: cargo install --git URL --locked queuebench
    - cargo install --path harness --locked
  script:
    - harness/examples/ci/base-and-change.sh "$CI_MERGE_REQUEST_DIFF_BASE_SHA" harness/examples/ci/billing.sh redis=redis:6379
  artifacts:
    when: always
    # The merge request links to the summary and the pages of both runs.
    expose_as: slow-down
    paths: [reports/runs/slow-down/]
    reports:
      junit: reports/runs/slow-down/junit.xml
