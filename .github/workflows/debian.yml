# Runs a target of the Makefile through .ci/run. The tests unpack packages from Debian's archive, and hosted runners
# have Ubuntu, so the job runs in a container.
name: Debian

on:
  workflow_call:
    inputs:
      target:
        type: string
        required: true
      image:
        type: string
        default: python:3.14-bookworm # Debian 12, with the version of .python-version
      variables:
        description: Variables of the Makefile, as NAME=VALUE with spaces between them
        type: string
        default: ""
      minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: ${{ inputs.image }}
      # The tests start containerd, which needs cgroups, and a /tmp that is not itself an overlay file system.
      options: --privileged --cgroupns=host --init --volume /tmp --shm-size 2g
    steps:
      - name: Install git, without which the checkout has no history
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade test builds the last release from the history
          persist-credentials: false
      - uses: azure/setup-helm@v4 # Debian has no Helm
      - name: make ${{ inputs.target }}
        shell: bash
        env:
          CI_TARGET: ${{ inputs.target }}
          VARIABLES: ${{ inputs.variables }}
        run: |
          read -ra variables <<<"$VARIABLES"
          env "${variables[@]}" .ci/run
