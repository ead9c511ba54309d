#!/bin/sh
# Tests the packages under a real systemd. Usage: sudo make TARGET
set -eu
. test/common.sh

# A small Debian system in which the packages are installed. A change to its package lists makes a new one.
MORE_PACKAGES=
[ "${1:-}" != converged ] || MORE_PACKAGES=test/real/packages/host-ceph.txt
PACKAGE_ROOT=${PACKAGE_ROOT:-/var/cache/haven-lab/debian-hosts-$(grep -hv '^#' test/real/packages/host.txt $MORE_PACKAGES | sha256sum | cut -c1-12)}

# The tests get their own namespaces, so that their mounts and interfaces end with them.
isolated_test() {
	CGO_ENABLED=0 unshare --mount --net "$GO" test -count=1 -tags lab -timeout 10m -v ./test/real/packages "$@" -root "$PACKAGE_ROOT"
}

# package_test also passes the builds that "packagehosts" prepares.
package_test() {
	isolated_test "$@" -newer "$PWD/build/newer" -again "$PWD/build/again"
}

prepare_root() {
	.ci/install test/real/packages/packages.txt
	[ -e "$PACKAGE_ROOT" ] || test/real/packages/root.sh "$PACKAGE_ROOT" $MORE_PACKAGES
}

case ${1:-} in
packagehosts) # Prepares the Debian system, a second build of the packages and a newer version.
	prepare_root
	rm -rf build/again build/newer
	packaging/package.sh build/again
	PACKAGE_VERSION=99.1 packaging/package.sh build/newer
	;;
packagetest) package_test -skip 'TestInstall|TestAnsible|TestRelease|TestRoll|TestConverged' ;; # Install, upgrade and remove.
installtest) package_test -run TestInstall && package_test -run TestRoll ;;       # Follow the tutorial on two and three hosts; patch them.
ansibletest) package_test -run TestAnsible ;;                                     # Follow docs/recipes/ansible.md.
converged) # Follow docs/recipes/ceph.md on three hosts that also run Ceph, and fail them. ONLY=REGEXP selects events.
	.ci/install test/lab/packages-ceph.txt
	prepare_root
	isolated_test -timeout 60m -run '^TestConverged$' -events "${ONLY:-}" | .ci/require-pass TestConverged
	;;
hosts) # Three hosts to use by hand, or from SCRIPT. "go test" would not pass the terminal on.
	is_root || fail "make hosts needs root"
	[ -z "${SCRIPT:-}" ] || [ -f "$SCRIPT" ] || fail "SCRIPT=$SCRIPT: no such file"
	prepare_root
	dir=$PWD/build/hosts
	mkdir -p "$dir"
	exec 9>"$dir/lock"
	flock -n 9 || fail "make hosts is already running; its commands are in $dir"
	CGO_ENABLED=0 "$GO" test -c -vet=off -tags lab -o "$dir/packages.test" ./test/real/packages
	echo "boot three hosts"
	cd test/real/packages
	exec unshare --mount --net "$dir/packages.test" -test.run '^TestHosts$' -root "$PACKAGE_ROOT" -hosts "$dir" -script "${SCRIPT:-}"
	;;
releasetest) # Install from a release with apt and dnf.
	prepare_root
	.ci/install packaging/release-tools.txt
	RELEASE_KEY='' packaging/release.sh
	isolated_test -run TestRelease
	;;
ansiblelint) cd packaging/ansible && LC_ALL=C.UTF-8 ansible-lint --strict haven.yml roles/haven ;;
demotest) test/real/demo/install.sh ;;
*) unknown_target "${1:-}" ;;
esac
