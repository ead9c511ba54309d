#!/bin/busybox sh
# PID 1 of the VM that run.sh starts. It names each disk by its serial number, and powers off after the test.
# shellcheck shell=sh
/bin/busybox --install -s /bin
mkdir -p /proc /sys /dev /tmp /disks
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
for module in /modules/*; do
	insmod "$module"
done
for disk in /sys/block/vd*; do
	ln -s "/dev/${disk##*/}" "/disks/$(cat "$disk/serial")"
done
xargs /volumes.test </arguments
status=$?
[ $status = 0 ] || dmesg | tail -n 20
echo "exit status $status"
poweroff -f
