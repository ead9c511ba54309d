#!/bin/sh
# Runs tests against Debian 13's libvirt, QEMU, systemd, Ceph and fence agents.
# Usage: sudo make debian13 [PARTS='labcore libvirttest installtest']
# A part is "installtest" or a target of test/lab.sh, such as "ceph" or "scsi".
set -eu
root=test/real/debian13/root.sh

in_lab() {
	$root install lab test/lab/packages.txt test/real/debian13/packages.txt
	$root run lab "$@"
}

.ci/install debootstrap
[ $# != 0 ] || set -- labcore libvirttest installtest
for part; do
	case $part in
	installtest)
		$root install hosts test/real/packages/host.txt
		PACKAGE_ROOT=$($root path hosts) make installtest
		;;
	*) in_lab make "$part" ;;
	esac
done
