#!/bin/sh
# Installs the demo of the current commit as a user would, with "go install ...@version" from
# a module proxy in a directory. Then plays its script as nobody, in an empty directory and
# without Go. Usage: sudo make demotest
set -eu
. test/common.sh

module=github.com/haven-ha/haven
version=v0.99.0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"

proxy=$work/proxy/$module/@v
mkdir -p "$proxy" "$work/empty"
echo "$version" >"$proxy/list"
echo "{\"Version\": \"$version\"}" >"$proxy/$version.info"
git show HEAD:go.mod >"$proxy/$version.mod"
# A module's archive leaves out the modules below it.
# shellcheck disable=SC2046 # One pathspec a word.
git archive --format=zip --prefix="$module@$version/" -o "$proxy/$version.zip" HEAD -- \
	$(git ls-files '*/go.mod' | sed 's|^|:!|; s|/go.mod$||')

"$GO" mod download
cache=$("$GO" env GOMODCACHE)/cache/download
cd "$work/empty"
GOPROXY="file://$work/proxy,file://$cache" GOSUMDB=off GOMODCACHE=$work/modules GOBIN=$work/bin CGO_ENABLED=0 \
	"$GO" install -trimpath -modcacherw "$module/cmd/haven-demo@$version"
rm -rf "$work/modules" "$work/proxy"

demo() {
	setpriv --reuid=nobody --regid=nogroup --clear-groups env -i "$work/bin/haven-demo" "$@"
}
demo --version | grep -F "$version" || fail "haven-demo --version does not print $version"
demo --script
