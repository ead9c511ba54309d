#!/bin/sh
# Boots the Debian in a directory: its systemd is the first process of namespaces of
# its own, in a cgroup of its own. It ends when the machine is shut down, or with this
# process. What is the kernel's for all, it cannot change. Usage: boot.sh DIRECTORY
set -eu
root=$1
if [ "${2:-}" != inside ]; then
	for cgroup in /sys/fs/cgroup/unified /sys/fs/cgroup; do
		[ ! -e "$cgroup/cgroup.procs" ] || break
	done
	mkdir "$cgroup/haven-packages-$$"
	echo $$ >"$cgroup/haven-packages-$$/cgroup.procs"
	exec unshare --fork --kill-child --pid --mount --uts --ipc --net --cgroup "$0" "$root" inside
fi
mount --make-rprivate /
ip link set lo up 2>/dev/null || :
cd "$root"
mount -t tmpfs -o mode=755 tmpfs run
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
for file in proc/kmsg proc/sysrq-trigger; do
	[ ! -e "$file" ] || mount --bind /dev/null "$file"
done
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for node in null zero full random urandom tty; do
	touch "dev/$node"
	mount --bind "/dev/$node" "dev/$node"
done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
mount -t tmpfs tmpfs tmp
pivot_root . mnt
exec env -i container=haven PATH=/usr/sbin:/usr/bin:/sbin:/bin \
	chroot . sh -c 'umount -l /mnt; exec /lib/systemd/systemd --unit=multi-user.target' </dev/null
