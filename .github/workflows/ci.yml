# This workflow has not run on a host yet; RELEASING.md describes it.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  stage:
    runs-on: ubuntu-24.04
    # .ci/run installs Debian's packages, and the real peers need network namespaces.
    container:
      image: python:3.15-slim-bookworm
      options: --privileged --init
    timeout-minutes: ${{ matrix.stage == 'nightly' && 120 || 30 }}
    strategy:
      fail-fast: false
      matrix:
        stage: [quick, lint, long, real, nightly]
        exclude:
          - stage: ${{ github.event_name != 'schedule' && 'nightly' || '' }}
    steps:
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends git libatomic1
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests run earlier releases
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Use the newest versions at night
        if: github.event_name == 'schedule'
        run: echo "LOCK=" >> "$GITHUB_ENV"
      - run: .ci/run ${{ matrix.stage }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ matrix.stage }}
          path: |
            build/ci
            build/chaos

  macos:
    runs-on: macos-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: make test CI=true

  new-seeds:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        campaign: ["", "--steps"]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: make .venv/.installed-test
      - name: Run 1,000 chaos seeds that no earlier night has run
        run: |
          day=$(($(date +%s) / 86400))
          first=$((day * 1000))
          .venv/bin/python -m tests.chaos.simulated ${{ matrix.campaign }} --seeds "$first" "$((first + 1000))"
