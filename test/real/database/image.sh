#!/bin/bash
# Prints the path of a bootable qcow2 image with Debian 13, ext4 and PostgreSQL, for
# "make database". It builds the image if this script or guest.txt has changed. Run it as root.
set -euo pipefail
cd "$(dirname "$0")"
image=/var/cache/haven-lab/database-$(cat image.sh guest.txt | sha256sum | cut -c 1-12).qcow2
root=$(../debian13/root.sh path database)

# The guest boots with BusyBox's init. Under emulation, systemd and udev take over two minutes.
configure_system() {
	echo '127.0.0.1 localhost db' >"$root/etc/hosts"
	: >"$root/etc/resolv.conf"
	cat >"$root/etc/inittab" <<-'END'
		::sysinit:/etc/rc.start
		::once:/usr/bin/setpriv --reuid postgres --regid postgres --init-groups /usr/lib/postgresql/17/bin/postgres -D /etc/postgresql/17/main
		::shutdown:/usr/bin/setpriv --reuid postgres /usr/lib/postgresql/17/bin/pg_ctl -D /var/lib/postgresql/17/main stop
		::shutdown:/bin/busybox mount -o remount,ro /
	END
	install -m 755 /dev/stdin "$root/etc/rc.start" <<-'END'
		#!/bin/busybox sh
		mount -t proc proc /proc
		mount -t sysfs sys /sys
		mount -t tmpfs run /run
		mkdir -m 1777 /dev/shm /run/postgresql
		hostname db
		/sbin/modprobe -a virtio_net virtio_rng
		ip link set lo up
		ip link set eth0 up
		ip address add 10.80.0.10/24 dev eth0
		port=$(grep -l guest_agent /sys/class/virtio-ports/*/name | cut -d / -f 5)
		qemu-ga --daemonize --path "/dev/$port"
	END
	# The guest agent runs this for "virsh shutdown".
	printf '#!/bin/sh\nexec /bin/busybox poweroff\n' | install -m 755 /dev/stdin "$root/sbin/shutdown"
}

# The guest runs no fsck, which could repair damage before the test sees it. The kernel replays the journal.
make_initrd() {
	local tree=$root/tmp/initrd
	mkdir -p "$tree"/{bin,dev,root}
	cp "$root/bin/busybox" "$tree/bin/"
	"$tree/bin/busybox" xzcat "$root"/lib/modules/*/kernel/drivers/block/virtio_blk.ko.xz >"$tree/virtio_blk.ko"
	install -m 755 /dev/stdin "$tree/init" <<-'END'
		#!/bin/busybox sh
		busybox mount -t devtmpfs dev /dev
		busybox insmod /virtio_blk.ko
		busybox mount -t ext4 -o errors=remount-ro /dev/vda1 /root
		busybox mount --move /dev /root/dev
		exec busybox switch_root /root /bin/busybox init
	END
	(cd "$tree" && find . | bin/busybox cpio -o -H newc) >"$root/boot/initrd.lab"
	rm -r "$tree"
}

# PostgreSQL keeps its defaults for durability. It admits the lab's client without a password.
configure_postgresql() {
	local settings=$root/etc/postgresql/17/main
	echo "listen_addresses = '*'" >"$settings/conf.d/lab.conf"
	printf '%s\n' 'local all all peer' 'host all postgres 10.80.0.254/32 trust' >"$settings/pg_hba.conf"
}

# An emulated kernel boots faster on one CPU, and without its self-tests.
configure_grub() {
	mkdir -p "$root/boot/grub"
	cat >"$root/boot/grub/grub.cfg" <<-'END'
		linux /vmlinuz quiet console=ttyS0 nr_cpus=1 cryptomgr.notests
		initrd /boot/initrd.lab
		boot
	END
	chroot "$root" grub-mkimage -O i386-pc -o /boot/grub/core.img -p '(hd0,msdos1)/boot/grub' biosdisk part_msdos ext2 normal linux
}

# GRUB is written with dd, because grub-install needs a block device.
make_disk() {
	local raw=$image.raw
	rm -f "$raw"
	truncate -s 2049M "$raw"
	echo 'start=1MiB, type=linux, bootable' | sfdisk -q "$raw"
	mke2fs -q -F -t ext4 -E offset=$((1 << 20)),lazy_itable_init=0 -d "$root" "$raw" 2G
	dd if="$root/usr/lib/grub/i386-pc/boot.img" of="$raw" bs=440 count=1 conv=notrunc status=none
	dd if="$root/boot/grub/core.img" of="$raw" bs=512 seek=1 conv=notrunc status=none
	# virt-install turns on lazy refcounts in the images that it creates.
	qemu-img convert -f raw -O qcow2 -o lazy_refcounts=on "$raw" "$image.new"
	rm "$raw"
	mv "$image.new" "$image"
}

if [ ! -e "$image" ]; then
	echo "build $image"
	../debian13/root.sh install database guest.txt
	configure_system
	make_initrd
	configure_postgresql
	configure_grub
	make_disk
fi >&2
echo "$image"
