name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        series:
          [unit, scenarios, fabrics, installer, docker, chaos, pipeline, airflow, endurance, fuzz, sanitizers,
           sim-raft, sim-tables, sim-fabric, sim-volumes, sim-apps, sim-changes, sim-storage, sim-workflows, sim-year]
    uses: ./.github/workflows/debian.yml
    with:
      target: soak
      minutes: 360 # the limit of a hosted runner
      variables: >-
        ONLY=${{ matrix.series }} SOAK_FUZZ_SECONDS=120 SOAK_RAFT_SEEDS=4000 SOAK_TABLE_SEEDS=500 SOAK_SEEDS=300
        SOAK_VOLUME_SEEDS=100 SOAK_STORAGE_SEEDS=200 SOAK_WORKFLOW_SEEDS=200 SOAK_ROUNDS=2

  hosts:
    uses: ./.github/workflows/debian.yml
    with:
      target: test-hosts
      minutes: 180

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - name: Python
        run: pipx run pip-audit --no-deps --disable-pip -r constraints/constraints.txt
      - name: npm
        if: ${{ !cancelled() }}
        working-directory: console
        run: npm audit
      - name: Go
        if: ${{ !cancelled() }}
        working-directory: sdk/go
        run: go run golang.org/x/vuln/cmd/govulncheck@latest ./...
