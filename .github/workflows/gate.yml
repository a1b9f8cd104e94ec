name: Gate

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  test:
    uses: ./.github/workflows/debian.yml
    with:
      target: test
      minutes: 90

  # cloudlessctl and cloudless-host, on the systems where no agent runs.
  client:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, architecture: arm64 }
          - { runner: macos-15-intel, architecture: x64 }
          - { runner: windows-2025, architecture: x64 }
          - { runner: windows-11-arm, architecture: x64 } # gRPC has no wheel for Windows on ARM
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    defaults:
      run:
        shell: bash
    steps:
      - name: Check out links as links, and line ends as they are
        run: |
          git config --global core.symlinks true
          git config --global core.autocrlf false
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
          architecture: ${{ matrix.architecture }}
      - run: python -m pip install -c constraints/constraints.txt '.[host]' hypothesis pytest pytest-asyncio pytest-timeout
      # conftest.py needs Linux. With -P, the tests use the installed package.
      - run: python -P -m pytest --noconftest test/unit/portable test/unit/shared/batch/test_batch_inputs.py
