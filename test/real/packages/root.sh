#!/bin/sh
# Makes a directory with a small Debian that has the packages of host.txt and of further lists,
# for the tests of Haven's packages. Usage: root.sh DIRECTORY [LIST...]
set -eu
root=$1
shift
mkdir -p "$(dirname "$root")"
work=$(mktemp -d "$root.XXXXXX")
trap 'rm -rf "$work"' EXIT
debootstrap --variant=minbase --include="$(grep -hv '^#' "$(dirname "$0")/host.txt" "$@" | paste -sd ,)" bookworm "$work"
rm -rf "$work"/var/cache/apt/archives/*.deb "$work"/var/lib/apt/lists/*
rm "$work/etc/apt/apt.conf.d/99needrestart" # It would ask questions in every installation. One test runs it.
echo kvm-01 >"$work/etc/hostname"
chmod 755 "$work"
mv "$work" "$root"
