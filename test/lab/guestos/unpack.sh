#!/bin/sh
# Unpacks the Debian packages that the lab's Linux guest is made of into a directory.
# They are not installed: else this machine would boot their kernel next time, and
# obey their agent. Usage: unpack.sh DIRECTORY
set -eu
mkdir -p "$(dirname "$1")"
work=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get update -q
# The cloud kernel's package only names that of the newest one.
kernel=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/^ *Depends: //p')
apt-get download -q "$kernel" busybox-static qemu-guest-agent
for package in *.deb; do
	dpkg-deb -x "$package" root
done
# Debian 13 keeps everything in /usr, and compresses the modules.
for dir in bin lib; do
	[ -e "root/$dir" ] || ln -s "usr/$dir" "root/$dir"
done
find root -name '*.ko.xz' -exec unxz {} +
rm -rf "$1"
mv root "$1"
