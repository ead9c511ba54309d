#!/bin/sh
# Makes a directory with a small Debian that has the packages of host.txt, for the tests of
# Haven's packages. Usage: root.sh DIRECTORY
set -eu
mkdir -p "$(dirname "$1")"
work=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$work"' EXIT
debootstrap --variant=minbase --include="$(grep -v '^#' "$(dirname "$0")/host.txt" | paste -sd ,)" bookworm "$work"
rm -rf "$work"/var/cache/apt/archives/*.deb "$work"/var/lib/apt/lists/*
rm "$work/etc/apt/apt.conf.d/99needrestart" # It would ask questions in every installation. One test runs it.
echo kvm-01 >"$work/etc/hostname"
chmod 755 "$work"
mv "$work" "$1"
