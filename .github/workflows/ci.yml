# Runs the gate for every change, and publishes a release for a tag. See docs/dev/releases.md.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v[0-9]*"]

permissions:
  contents: read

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
          names=$(.ci/run --list | jq -Rnc '[inputs]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  gate:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.list.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: golang:1.27-bookworm
      # The lab creates namespaces, mounts and cgroups, and needs orphans to be reaped.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade test builds earlier versions.
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - if: matrix.name == 'lint'
        uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: .ci/run ${{ matrix.name }}
      - name: Build the release
        if: github.ref_type == 'tag' && matrix.name == 'package'
        run: |
          .ci/install packaging/release-tools.txt
          # A commit can have several tags, as when a release candidate becomes the release.
          make release VERSION="$GITHUB_REF_NAME" PACKAGE_VERSION="$(tr - '~' <<<"${GITHUB_REF_NAME#v}")"
      - uses: actions/upload-artifact@v6
        if: github.ref_type == 'tag' && matrix.name == 'package'
        with:
          name: release
          path: build/release
          if-no-files-found: error

  # A job of its own, so that no test or build tool runs beside the signing key.
  release:
    if: github.ref_type == 'tag'
    needs: gate
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: build/release
      - name: Sign
        env:
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
        run: |
          if [ -z "$SIGNING_KEY" ]; then
            echo "::warning::The release is not signed, because the secret RELEASE_SIGNING_KEY is not set."
            exit 0
          fi
          gpg --batch --import <<<"$SIGNING_KEY"
          packaging/sign.sh build/release "$(gpg --list-secret-keys --with-colons | awk -F : '$1 == "sec" { print $5 }')"
      - uses: actions/upload-pages-artifact@v4
        with:
          path: build/release
      - name: Publish the downloads
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: >
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$PRERELEASE"
          --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
          build/release/haven* build/release/SHA256SUMS*

  # dnf needs a subdirectory, which the downloads of a release cannot have.
  repository:
    if: ${{ !contains(github.ref_name, '-') }}
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    concurrency: pages
    environment: github-pages
    permissions:
      pages: write
      id-token: write
    steps:
      - uses: actions/deploy-pages@v4
