#!/bin/bash
# Builds the image that the machines of the kernel lab boot: root.img in DIR, and
# vmlinuz and initrd in DIR/6.1 and DIR/6.12. It installs nothing on this machine.
# Run it as root.
#
#   image.sh DIR
#
# HAVEN_LAB_MIRROR names a Debian mirror other than debootstrap's default.
set -euo pipefail
mkdir -p "${1:?usage: image.sh DIR}"
dir=$(realpath "$1")
root=$dir/root

in_root() {
	unshare --mount --pid --fork --mount-proc="$root/proc" chroot "$root" \
		env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive ${http_proxy:+"http_proxy=$http_proxy"} "$@"
}

install_debian() {
	rm -rf "$root"
	debootstrap --variant=minbase bookworm "$root" ${HAVEN_LAB_MIRROR:+"$HAVEN_LAB_MIRROR"}
	cp /etc/hosts "$root/etc/hosts"
	# Packages must not start their services during the build.
	printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d"
	printf '%s\n' force-unsafe-io 'path-exclude=/usr/share/'{doc,locale,man}'/*' >"$root/etc/dpkg/dpkg.cfg.d/lab"
	in_root apt-get -q update
	in_root apt-get -qy install --no-install-recommends \
		apparmor bpftool busybox-static dbus iproute2 kmod nftables procps systemd systemd-sysv udev \
		nfs-common nfs-ganesha nfs-ganesha-vfs nfs-kernel-server openssh-client openssh-server \
		libvirt-clients libvirt-daemon-system qemu-system-x86 qemu-utils
}

# Debian 12 has Linux 6.12 only in its security archive.
add_security_archive() {
	sed -i 'p; s,/* bookworm main$,-security bookworm-security main,' "$root/etc/apt/sources.list"
	in_root apt-get -q update
}

# add_kernel SERIES METAPACKAGE
# The kernel package is unpacked, not installed: installing it would build an
# initrd that the lab does not use.
add_kernel() {
	local package version
	package=$(in_root apt-cache depends "$2" | awk '$1 == "Depends:" {print $2; exit}')
	in_root sh -c "cd /tmp && apt-get -q download $package"
	dpkg-deb --fsys-tarfile "$root/tmp/$package"_*.deb |
		tar -x -C "$root" --keep-directory-symlink --exclude='*/kernel/sound' --exclude='*/drivers/gpu' \
			--exclude='*/drivers/media' --exclude='*/drivers/net/*/*' --exclude='./usr/share'
	rm "$root/tmp/$package"_*.deb
	version=${package#linux-image-}
	in_root depmod "$version"
	mkdir -p "$dir/$1"
	mv "$root/boot/vmlinuz-$version" "$dir/$1/vmlinuz"
	make_initrd "$version" >"$dir/$1/initrd"
	echo "added Linux $version"
}

# make_initrd VERSION prints an initrd. It mounts the root disk and the test's directory,
# runs boot.sh from that directory, and starts systemd.
make_initrd() {
	local tree=$dir/initrd.d module n=10
	rm -rf "$tree"
	mkdir -p "$tree"/{bin,dev,modules,root} "$root/lab"
	cp "$root/bin/busybox" "$tree/bin/"
	in_root modprobe -S "$1" -a --show-depends virtio_pci virtio_blk virtio_net crc32c_generic ext4 9pnet_virtio 9p |
		awk '$1 == "insmod" && !seen[$2]++ {print $2}' |
		while read -r module; do
			n=$((n + 1))
			xz -dcf "$root$module" >"$tree/modules/$n.ko"
		done
	install -m 755 /dev/stdin "$tree/init" <<-'END'
		#!/bin/busybox sh
		busybox mount -t devtmpfs dev /dev
		for module in /modules/*; do busybox insmod "$module"; done
		while [ ! -b /dev/vda ]; do busybox sleep 0.1; done
		busybox mount -t ext4 /dev/vda /root
		busybox mount -t 9p -o ro,trans=virtio,msize=512000 lab /root/lab
		busybox chroot /root /bin/sh /lab/boot.sh
		exec busybox switch_root /root /sbin/init
	END
	(cd "$tree" && find . | bin/busybox cpio -o -H newc)
	rm -r "$tree"
}

make_disk() {
	in_root apt-get clean
	# Each machine gets an identity of its own at its first boot.
	: >"$root/etc/machine-id"
	rm -f "$root"/etc/{hostname,resolv.conf} "$root/var/lib/dbus/machine-id" "$root/usr/sbin/policy-rc.d" \
		"$root"/etc/libvirt/qemu/networks/autostart/* "$root/usr/bin/qemu-system-i386"
	# libvirt probes QEMU once and caches the result. That takes a second here and
	# a minute under emulation, so a failure only costs time.
	in_root unshare --net sh -c 'mount -t sysfs -o ro sys /sys; timeout 60 libvirtd -d && timeout 120 virsh domcapabilities' >/dev/null 2>&1 || true
	rm -rf "${root:?}"/run/libvirt* "$dir/root.new"
	mke2fs -q -t ext4 -d "$root" "$dir/root.new" 3G
	mv "$dir/root.new" "$dir/root.img"
}

install_debian
add_kernel 6.1 linux-image-amd64
add_security_archive
add_kernel 6.12 linux-image-6.12-amd64
make_disk
rm -rf "$root"
echo "built $dir"
