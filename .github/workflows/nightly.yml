# Runs each part of .ci/nightly as a job, and looks for known vulnerabilities. See docs/dev/releases.md.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency: nightly

defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          names=$(.ci/nightly --list | awk 'NR > 1 { print $1 }' | jq -Rnc '[inputs]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  part:
    needs: list
    strategy:
      fail-fast: false
      max-parallel: 10 # This leaves runners for the gate.
      matrix:
        name: ${{ fromJSON(needs.list.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm
      # The lab creates namespaces, mounts and cgroups, and needs orphans to be reaped.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Some tests read earlier versions.
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/nightly ${{ matrix.name }}
      - name: Keep the inputs on which a fuzz target failed
        if: failure() && matrix.name == 'fuzz'
        uses: actions/upload-artifact@v6
        with:
          name: fuzz
          path: |
            build/fuzz
            **/testdata/fuzz

  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: golang:1.27-bookworm # Releases are built with this image's standard library.
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make govulncheck
