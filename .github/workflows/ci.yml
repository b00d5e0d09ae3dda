name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: golang:1.27-bookworm
      # The tests make namespaces and cgroups, and mount overlays, which need a real file system below them.
      options: --privileged --init --volume /tmp --volume /var/lib/containers
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the step compat takes the releases from the history
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3 # for ruff and Python 3.9
      - run: git config --global --add safe.directory '*'
      - run: .ci/run ${{ github.event_name == 'schedule' && 'all' || '' }}

  fresh-worlds: # .ci/run always takes the same seeds
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v7
      - run: go build -buildvcs=false -tags invariants -o checked ./cmd/stampede
      - run: ./checked sim --all --seeds 50000
      - run: ./checked sim --all --seeds 3000 --link-faults

  fresh-situations:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the search takes the last release from the history
      - run: git config --global --add safe.directory '*'
      - run: go run ./internal/sim/search -time 1h

  vulnerabilities:
    runs-on: ubuntu-latest
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v7
      - run: go run golang.org/x/vuln/cmd/govulncheck@latest ./...
        env:
          GOFLAGS: -buildvcs=false
