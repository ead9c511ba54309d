#!/bin/sh
# Runs a test program as root in a VM with Debian's kernel and new OCFS2 and GFS2 volumes of one size.
# The VM has no network.
# Usage: run.sh PROGRAM [ARGUMENT...], where PROGRAM is statically linked.
set -eu
program=$1
shift
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/tree
debian=$work/debian
mkdir -p "$tree/bin" "$tree/modules"

# Installing these packages would start their daemons on this machine.
kernel=$(apt-cache depends linux-image-amd64 | sed -n 's/^ *Depends: //p')
libraries=$(apt-get install --simulate --no-install-recommends ocfs2-tools gfs2-utils | awk '/^Inst lib/ { print $2 }')
# shellcheck disable=SC2086 # The list is split into words on purpose.
(cd "$work" && apt-get download -qq -o APT::Sandbox::User=root "$kernel" busybox-static ocfs2-tools gfs2-utils $libraries)
for package in "$work"/*.deb; do
	dpkg-deb -x "$package" "$debian"
done
unpacked() { find "$debian" -type f -name "$1"; }

cp "$(unpacked busybox | grep /bin/)" "$tree/bin/"
cp "$(dirname "$0")/init.sh" "$tree/init"
cp "$program" "$tree/volumes.test"
printf '%s\n' "$@" >"$tree/arguments"
n=10
for module in virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk crc32c_generic libcrc32c \
	configfs quota_tree jbd2 ocfs2_nodemanager ocfs2_stackglue ocfs2 dlm gfs2; do
	n=$((n + 1))
	file=$(unpacked "$module.ko*")
	[ -z "$file" ] || xz -dcf "$file" >"$tree/modules/$n-$module.ko" # Otherwise it is built in.
done
(cd "$tree" && find . | bin/busybox cpio -o -H newc) >"$work/initrd" 2>/dev/null

# Each type has two volumes. The first one is attached twice, as another host might name it differently.
export LD_LIBRARY_PATH="$debian/usr/lib/x86_64-linux-gnu"
set --
for volume in ocfs2-a ocfs2-b gfs2-a gfs2-b; do
	truncate -s 256M "$work/$volume"
	case $volume in
	ocfs2-*) "$(unpacked mkfs.ocfs2)" --quiet --force --mount local "$work/$volume" ;;
	gfs2-*) "$(unpacked mkfs.gfs2)" -q -O -p lock_nolock "$work/$volume" ;;
	esac
done
unset LD_LIBRARY_PATH
for disk in ocfs2-a ocfs2-b ocfs2-a-again gfs2-a gfs2-b gfs2-a-again; do
	set -- "$@" -drive "if=none,id=$disk,format=raw,file.locking=off,file=$work/${disk%-again}" -device "virtio-blk,drive=$disk,serial=$disk"
done

timeout 10m qemu-system-x86_64 -nodefaults -display none -no-reboot -serial stdio -m 512M "$@" \
	-kernel "$debian"/boot/vmlinuz-* -initrd "$work/initrd" -append 'console=ttyS0 loglevel=1 panic=-1 mitigations=off' \
	</dev/null | tee "$work/console"
grep -q '^exit status 0' "$work/console"
