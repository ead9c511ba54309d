#!/bin/bash
# Puts Debian 12 with OpenStack Zed into DIR/root, unless it is there. Nothing is installed
# on the machine. Needs root, debootstrap, and apt sources for Debian 12. Usage: install.sh DIR
set -euo pipefail
mkdir -p "${1:?usage: install.sh DIR}"
here=$(realpath "$(dirname "$0")")
dir=$(realpath "$1")
root=$dir/root log=$dir/install.log
[ ! -e "$dir/installed" ] || exit 0

packages=(python3-keystone python3-placement python3-nova python3-fixtures python3-libvirt
	iproute2 mariadb-server rabbitmq-server memcached qemu-utils)

mirror() {
	# shellcheck disable=SC2016 # apt expands the field.
	apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 'Codename: bookworm' 'Identifier: Packages' | sed -n 1p
}
[ -n "$(mirror)" ] || apt-get update -q
if [ -z "$(mirror)" ]; then
	echo "apt has no source for Debian 12 (bookworm), whose OpenStack packages these tests use" >&2
	exit 1
fi
trap '[ $? = 0 ] || tail -n 30 "$log" >&2' EXIT

echo "install OpenStack into $dir (this takes a few minutes and 1.1 GB)"
if [ ! -e "$dir/base" ]; then
	rm -rf "$root"
	debootstrap --variant=minbase bookworm "$root" "$(mirror)" >"$log" 2>&1
	touch "$dir/base"
fi

# The machine's apt downloads what the base system lacks.
mkdir -p "$dir/debs/partial" "$dir/debs/common"
apt-get -y --download-only --no-install-recommends -o APT::Sandbox::User=root \
	-o Dir::State::status="$root/var/lib/dpkg/status" -o Dir::State::extended_states="$dir/apt-states" \
	-o Dir::Cache::archives="$dir/debs" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= \
	install "${packages[@]}" >>"$log" 2>&1
(cd "$dir/debs/common" && apt-get -o APT::Sandbox::User=root download nova-common >>"$log" 2>&1)

# The packages are only unpacked: their scripts need systemd and ask questions.
for deb in "$dir"/debs/*.deb; do
	dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$root" --keep-directory-symlink \
		--exclude='./usr/share/'{doc,man,locale} --exclude='*/dist-packages/*/tests/'{unit,functional}
done
dpkg-deb --fsys-tarfile "$dir"/debs/common/*.deb | tar -x -C "$root" ./usr/share/nova-common/api-paste.ini
rm -rf "$dir/debs" "$root"/var/cache/apt/archives/*.deb
ldconfig -r "$root"
: >"$root/etc/resolv.conf"

install -m 755 "$here/inside.sh" "$root/inside.sh"
unshare --net --mount --uts --ipc --pid --fork --mount-proc="$root/proc" chroot "$root" /usr/bin/env -i /inside.sh seed >>"$log" 2>&1
touch "$dir/installed"
