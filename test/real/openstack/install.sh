#!/bin/bash
# Installs OpenStack 2025.1 into the Debian 13 system "openstack" and creates its databases,
# unless that is done. Nothing is installed on the machine. Needs root and debootstrap.
set -euo pipefail
here=$(realpath "$(dirname "$0")")
debian13=$here/../debian13/root.sh
root=$("$debian13" path openstack)

"$debian13" install openstack "$here/services.txt"
cp -r --remove-destination "$here/inside" "$root/"
[ ! -e "$root/seed" ] || exit 0

echo "create OpenStack's databases in $root"
trap '[ $? = 0 ] || tail -n 30 "$root.log" >&2' EXIT
# These packages are only unpacked, for configuration files and rootwrap: their scripts set up a site.
# shellcheck disable=SC2016 # The inner shell expands the variable.
"$debian13" run openstack sh -ec 'cd /run
	apt-get -o APT::Sandbox::User=root download nova-common neutron-common cinder-common
	for deb in *.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x -C / ./etc ./usr; done' >>"$root.log" 2>&1

unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc="$root/proc" \
	chroot "$root" /usr/bin/env -i /bin/bash /inside/cloud.sh seed >>"$root.log" 2>&1
