#!/bin/sh
# Tests the dashboard in Chromium, which it installs. Usage: make browser
set -eu
. test/common.sh

# Where the screenshots go, and where the one for the README is copied.
PICTURES=${1:-$PWD/build/browser}
PICTURE=${PICTURE:-docs/images/dashboard.png}

command -v chromium >/dev/null || .ci/install test/real/browser/packages.txt
rm -rf "$PICTURES"
mkdir -p "$PICTURES" "$(dirname "$PICTURE")"
(cd test/real/browser && go_test -mod=mod -timeout 40m -v . -args -pictures "$PICTURES")

size=$(stat -c %s "$PICTURES/map-after-failover.png")
[ "$size" -lt 150000 ] || fail "the picture for the README has $size bytes, more than 150000"
cp "$PICTURES/map-after-failover.png" "$PICTURE"
