#!/bin/sh
# Makes a directory with a small Debian that has systemd, libvirt and QEMU, for the tests of
# the packages, and sshd, Python and dnf for those of the Ansible role. Usage: root.sh DIRECTORY
set -eu
mkdir -p "$(dirname "$1")"
work=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$work"' EXIT
debootstrap --variant=minbase \
	--include=systemd,systemd-sysv,libpam-systemd,dbus,libvirt-daemon-system,libvirt-clients,qemu-system-x86,openssh-server,python3,python3-apt,dnf \
	bookworm "$work"
rm -rf "$work"/var/cache/apt/archives/*.deb "$work"/var/lib/apt/lists/*
echo kvm-01 >"$work/etc/hostname"
chmod 755 "$work"
mv "$work" "$1"
