#!/bin/bash
# Keeps named Debian 13 systems in directories, and runs commands in them. Needs root and
# debootstrap, and installs nothing on this machine.
#
#   root.sh install NAME [LIST...]   creates the system, and adds the packages that the files list
#   root.sh run NAME COMMAND...      runs a command in it, in a private mount namespace
#   root.sh path NAME                prints its directory; delete that to start again
#
# A command keeps the caller's environment, network, /proc, /sys and /dev, and gets an empty
# /run. It starts in this repository, and sees Go and its caches at their usual paths.
# HAVEN_LAB_MIRROR names a Debian mirror other than debootstrap's default.
set -euo pipefail
self=$(realpath "$0")
repository=${self%/test/real/debian13/*}
cache=/var/cache/haven-lab/debian13

fail() {
	echo "$0: $1" >&2
	exit 1
}

# logged COMMAND... shows the command's output only if it fails.
logged() {
	"$@" >>"$root.log" 2>&1 8>&- 9>&- </dev/null && return
	tail -n 30 "$root.log" >&2
	fail "could not install $name; the full log is $root.log"
}

# Every system starts as a copy of one base. A directory gets its name only when it is complete.
create() {
	local base=$cache/.base
	flock 8
	if [ ! -e "$base" ]; then
		echo "install Debian 13 into $cache"
		rm -rf "$base.new"
		mkdir -p "$base.new/etc/dpkg/dpkg.cfg.d"
		printf '%s\n' force-unsafe-io 'path-exclude=/usr/share/locale/*' >"$base.new/etc/dpkg/dpkg.cfg.d/lab"
		logged unshare --mount debootstrap --variant=minbase trixie "$base.new" ${HAVEN_LAB_MIRROR:+"$HAVEN_LAB_MIRROR"}
		# Packages must not start their services.
		printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$base.new/usr/sbin/policy-rc.d"
		rm -f "$base.new"/var/cache/apt/archives/*.deb
		mv "$base.new" "$base"
	fi
	rm -rf "$root.new"
	cp -a "$base" "$root.new"
	mv "$root.new" "$root"
} 8>"$cache/.base.lock"

# Package scripts see neither this machine's processes nor its devices.
in_chroot() {
	unshare --mount --uts --ipc --pid --fork --kill-child --mount-proc="$root/proc" chroot "$root" \
		env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive ${http_proxy:+"http_proxy=$http_proxy"} "$@"
}

installed() {
	dpkg-query --admindir="$root/var/lib/dpkg" -W -f '${db:Status-Status} ${Package}\n' | sed -n 's/^installed //p' | sort -u
}

install_lists() {
	local wanted missing
	wanted=$(awk '{ sub(/#.*/, ""); for (i = 1; i <= NF; i++) print $i }' /dev/null "$@" | sort -u)
	flock 9
	[ -e "$root" ] || create
	read -ra missing <<<"$(comm -23 <(echo "$wanted") <(installed) | xargs)"
	[ ${#missing[@]} -gt 0 ] || return 0
	echo "install into $root: ${missing[*]}"
	cp --remove-destination /etc/hosts /etc/resolv.conf "$root/etc/"
	logged in_chroot sh -ec 'dpkg --configure -a || apt-get -qy --fix-broken install
		apt-get -q -o Acquire::Languages=none update
		apt-get -qy install --no-install-recommends "$@"
		apt-get clean' sh "${missing[@]}"
} 9>"$root.lock"

shared_directories() {
	echo "$repository"
	git -C "$repository" rev-parse --path-format=absolute --git-common-dir 2>/dev/null || true
	"${GO:-go}" env GOROOT GOCACHE GOMODCACHE 2>/dev/null || true
}

# chroot is not enough: a process that joins a mount namespace, as on the lab's hosts,
# starts at the root of that namespace.
enter() {
	local dir
	mount --bind "$root" "$root"
	for dir in /proc /sys /dev; do
		mount --rbind "$dir" "$root$dir"
	done
	mount -t tmpfs -o mode=755 run "$root/run"
	mkdir -m 1777 "$root/run/lock"
	while read -r dir; do
		mkdir -p "$dir" "$root$dir"
		mount --bind "$dir" "$root$dir"
	done < <(shared_directories)
	if dir=$("${GO:-go}" env GOROOT 2>/dev/null); then
		export GO=$dir/bin/go
	fi
	mkdir -p "$root/run/old"
	cd "$root"
	pivot_root . run/old
	export PATH=${dir:+$dir/bin:}/usr/sbin:/usr/bin
	unset TMPDIR
	umount --lazy /run/old
	cd "$repository"
	exec "$@"
}

usage="usage: root.sh install NAME [LIST...] | run NAME COMMAND... | path NAME"
[ $# -ge 2 ] || fail "$usage"
verb=$1 name=$2 root=$cache/$2
shift 2
[[ $name =~ ^[a-z0-9-]+$ ]] || fail "the name \"$name\" may contain only lower-case letters, digits and hyphens"
[ "$verb" = path ] || [ "$(id -u)" = 0 ] || fail "this needs root"

case $verb in
path) echo "$root" ;;
install)
	mkdir -p "$cache"
	install_lists "$@"
	;;
run)
	[ $# -gt 0 ] || fail "$usage"
	[ -e "$root" ] || fail "$root does not exist; create it with: $0 install $name"
	# The functions travel as text, so that "enter" cannot be called outside a new namespace.
	exec unshare --mount bash -euc "$(declare -p root repository && declare -f shared_directories enter); enter \"\$@\"" "$0" "$@"
	;;
*) fail "$usage" ;;
esac
