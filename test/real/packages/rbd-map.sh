#!/bin/sh
# Stands in for "rbd device map" and "unmap" on hosts that share a kernel, which may have no RBD client and
# would use one address for all of them. The device is a loop device on rbd-fuse, without a cache.
# Installed as /usr/local/bin/rbd; it passes other commands on.
set -eu
case "${1:-} ${2:-}" in
"device map")
	image=$3
	shift 3
	# The kernel gives up after a minute without monitors, and at once if it is blocklisted.
	/usr/bin/rbd info "$image" --client-mount-timeout=60 "$@" >/dev/null
	# Like the kernel's client, this one outlasts all services at a shutdown.
	exec systemd-run --quiet --collect --unit=rbd-client -p DefaultDependencies=no -p Type=notify -p NotifyAccess=all \
		"$0" serve "$image" "$@"
	;;
"device unmap")
	rm /dev/rbd0
	exec pkill -KILL -x rbd-fuse
	;;
serve\ *) ;;
*) exec /usr/bin/rbd "$@" ;;
esac

pool=${2%/*} name=${2#*/}
shift 2
mkdir -p /run/rbd-fuse "/dev/rbd/$pool"
[ -e /dev/fuse ] || mknod /dev/fuse c 10 229
rbd-fuse "$@" --rbd-cache=false -f -p "$pool" -r "$name" /run/rbd-fuse &
client=$!
trap 'kill -KILL $client' EXIT
trap exit TERM
until [ -e "/run/rbd-fuse/$name" ]; do
	kill -0 "$client"
	sleep 0.1
done

mknod /dev/loop-control c 10 237
for n in $(seq 0 63); do mknod "/dev/loop$n" b 7 "$n"; done
loop=$(losetup --find --show --partscan --direct-io=on "/run/rbd-fuse/$name")
exec 3<"$loop"
losetup --detach "$loop" # It is removed when this host's processes have ended.
# Haven knows a loop device for a local one by its number, which a partition does not have.
addpart "$loop" 1 0 "$(blockdev --getsz "$loop")"
IFS=: read -r major minor <"/sys/class/block/${loop#/dev/}p1/dev"
rm /dev/loop* # LVM would read those of the other hosts.
mknod -m 600 /dev/rbd0 b "$major" "$minor"
ln -sf ../../rbd0 "/dev/rbd/$pool/$name"
systemd-notify --ready
wait "$client"
