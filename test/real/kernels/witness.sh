#!/bin/sh
# Joins a cluster as a witness, and runs its agent without emulation. It reads the token from
# its standard input, once eth0 exists. DIRECTORY becomes its root, and needs Haven in bin/.
# Usage, in new mount, network, PID and UTS namespaces: witness.sh DIRECTORY NAME ADDRESS
set -eu
[ $$ = 1 ] || { echo "$0 must run in namespaces of its own" >&2 && exit 2; }
root=$1
read -r token
ip link set lo up
ip address add "$3/24" dev eth0
ip link set eth0 up
mkdir -p "$root/dev" "$root/etc" "$root/proc" "$root/run/haven" "$root/tmp"
mount -t proc proc "$root/proc"
echo "$2" >/proc/sys/kernel/hostname
: >"$root/dev/null"
mount --bind /dev/null "$root/dev/null"

# It shares the kernel of the machine that runs the tests, so it may neither load a filter nor reset.
confined="setpriv --bounding-set=-all,+sys_chroot chroot $root"
$confined /bin/haven join "$token" --no-start --timeout 5m --address "$3"
exec $confined /bin/havend --config /etc/haven/haven.yaml
