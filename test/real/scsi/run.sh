#!/bin/sh
# Runs a test program as root in a VM whose kernel has the Linux SCSI target. The VM sees
# this machine's files through a read-only mount, and has no network.
# Usage: run.sh GUEST PROGRAM [ARGUMENT...], where GUEST is what guestos/unpack.sh made.
set -eu
guest=$1 program=$2
shift 2
work=$(mktemp -d)
trap 'kill ${server:-} 2>/dev/null || true; rm -rf "$work"' EXIT
tree=$work/tree
mkdir -p "$tree/bin" "$tree/modules" "$tree/extra/sbin" "$tree/extra/usr/sbin" "$tree/extra/lib" "$work/root"

cp "$guest/bin/busybox" "$tree/bin/"
cp "$(dirname "$0")/init.sh" "$tree/init"
cp "$program" "$tree/extra/scsi.test"
printf '%s\n' "$@" >"$tree/arguments"
n=10
for module in virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci fuse virtiofs overlay configfs \
	scsi_common scsi_mod sd_mod sg target_core_mod target_core_file iscsi_target_mod \
	scsi_transport_iscsi libiscsi libiscsi_tcp iscsi_tcp dm-mod dm-multipath dm-round-robin; do
	! grep -q "/$module.ko" "$guest"/lib/modules/*/modules.builtin || continue
	cp "$(find "$guest/lib/modules" -name "$module.ko")" "$tree/modules/$((n += 1))-$module.ko"
done
# Installing these packages would start their daemons on this machine.
libraries=$(apt-get install --simulate --no-install-recommends multipath-tools open-iscsi | awk '/^Inst lib/ { print $2 }')
# shellcheck disable=SC2086 # The list is split into words on purpose.
(cd "$work" && apt-get download -qq -o APT::Sandbox::User=root multipath-tools open-iscsi $libraries)
for package in "$work"/*.deb; do
	dpkg-deb -x "$package" "$tree/extra"
done
(cd "$tree" && find . | bin/busybox cpio -o -H newc) >"$work/initrd" 2>/dev/null

# shellcheck disable=SC2016 # The inner shell expands $0.
unshare --mount sh -c 'mount --bind -o ro / "$0/root" &&
	exec /usr/lib/qemu/virtiofsd --socket-path="$0/socket" -o source="$0/root",sandbox=chroot,cache=always' "$work" &
server=$!
until [ -S "$work/socket" ]; do
	kill -0 "$server"
	sleep 0.1
done
timeout 30m qemu-system-x86_64 -nodefaults -display none -no-reboot -serial stdio -m 1G \
	-object memory-backend-memfd,id=memory,size=1G,share=on -machine memory-backend=memory \
	-chardev socket,id=root,path="$work/socket" -device vhost-user-fs-pci,chardev=root,tag=root \
	-kernel "$guest"/boot/vmlinuz-* -initrd "$work/initrd" -append 'console=ttyS0 loglevel=1 panic=-1 norandmaps mitigations=off' \
	</dev/null | tee "$work/console"
grep -q '^exit status 0' "$work/console"
