#!/bin/busybox sh
# PID 1 of the VM that run.sh starts. It gives the test a writable root and powers off after it.
# shellcheck shell=sh
/bin/busybox --install -s /bin
export PATH=/bin:/sbin:/usr/bin:/usr/sbin
for module in /modules/*; do
	insmod "$module"
done
ip link set lo up
mkdir -p /host /changes /new /var/target/pr
mount -t virtiofs -o ro root /host
mount -t tmpfs changes /changes
mkdir /changes/upper /changes/work
mount -t overlay -o lowerdir=/host,upperdir=/changes/upper,workdir=/changes/work root /new
mount -t proc proc /new/proc
mount -t sysfs sysfs /new/sys
mount -t configfs configfs /new/sys/kernel/config
mount -t devtmpfs dev /new/dev
mount -t tmpfs run /new/run
mount -t tmpfs tmp /new/tmp
cp -a /extra/sbin/. /extra/usr/sbin/. /new/usr/sbin/
cp -a /extra/lib/. /extra/usr/lib/. /new/usr/lib/
mv /extra/scsi.test /new/tmp/
HAVEN_SCSI_GUEST=1 xargs chroot /new /tmp/scsi.test </arguments
echo "exit status $?"
poweroff -f
