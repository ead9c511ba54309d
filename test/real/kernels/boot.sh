#!/bin/sh
# The initrd runs this in each machine before systemd. The kernel's command line
# sets $machine (its name) and $number (the last byte of its addresses).
# It sets $packaged on a host that gets Haven from the deb packages, and on a server without Haven.
# shellcheck disable=SC2154
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
units=/etc/systemd/system

mask() { for unit; do ln -sf /dev/null "$units/$unit"; done; }
start_at_boot() { for unit; do ln -sf "$units/$unit" "$units/multi-user.target.wants/"; done; }

set_up_common() {
	printf '%032x\n' "$number" >/etc/machine-id
	cp /lab/hosts /etc/hosts
	# A root shell without a password. Only the test's network namespace can reach it.
	cat >$units/lab-shell.service <<-END
		[Unit]
		DefaultDependencies=no
		[Service]
		ExecStart=/bin/busybox nc -ll -p 2323 -e /bin/bash
		KillMode=process
	END
	start_at_boot lab-shell.service
	# Every program is slow to start under emulation, so unneeded services are off.
	mask systemd-udevd.service systemd-udevd-control.socket systemd-udevd-kernel.socket systemd-udev-trigger.service \
		systemd-hwdb-update.service systemd-journal-catalog-update.service systemd-journal-flush.service \
		systemd-logind.service systemd-random-seed.service systemd-sysusers.service systemd-timesyncd.service \
		getty.target getty-static.service serial-getty@ttyS0.service timers.target modprobe@.service \
		systemd-binfmt.service systemd-update-utmp.service systemd-update-utmp-runlevel.service sys-kernel-tracing.mount \
		e2scrub_reap.service ldconfig.service nfs-blkmap.service nfs-ganesha.service nfs-ganesha-lock.service
}

# The exports v3 and v4 have Debian's defaults, including root_squash. On nosquash,
# libvirt can change the owner of an image.
set_up_server() {
	mask apparmor.service libvirtd.service libvirtd.socket libvirtd-admin.socket libvirtd-ro.socket libvirt-guests.service
	for version in v3 v4; do
		install -d -o libvirt-qemu -g libvirt-qemu /srv/$version
		echo "/srv/$version 10.79.0.0/24(rw,sync,no_subtree_check)" >>/etc/exports
	done
	mkdir /srv/nosquash
	echo "/srv/nosquash 10.79.0.0/24(rw,sync,no_subtree_check,no_root_squash)" >>/etc/exports
	if [ -n "${packaged:-}" ]; then
		mask ssh.service
		return
	fi
	cp /lab/bin/haven /usr/bin/
	install -m 600 /lab/etc/server.key /etc/ssh/ssh_host_ed25519_key
	install -m 644 /lab/etc/server.key.pub /etc/ssh/ssh_host_ed25519_key.pub
	install -D -m 600 /lab/etc/authorized_keys /root/.ssh/authorized_keys
	# PAM would wait for logind, which is masked.
	printf '%s\n' 'PermitRootLogin forced-commands-only' 'UsePAM no' >/etc/ssh/sshd_config.d/lab.conf
}

# qemu.conf is Debian's, so QEMU runs as its own user, confined by AppArmor if the kernel has it on.
set_up_libvirt() {
	mask nfs-server.service nfsdcld.service proc-fs-nfsd.mount ssh.service
	for driver in interface nodedev nwfilter; do
		rm -f /usr/lib/*/libvirt/connection-driver/libvirt_driver_$driver.so
	done
	# Profiles are slow to compile under emulation. These two are for programs that are not
	# installed, and the option halves the time for a VM's profile without changing its rules.
	rm -f /etc/apparmor.d/lsb_release /etc/apparmor.d/nvidia_modprobe
	echo 'Optimize=no-expr-simplify' >>/etc/apparmor/parser.conf
	# The rate limit would drop AppArmor's denials from the kernel's log.
	echo 'kernel.printk_ratelimit = 0' >/etc/sysctl.d/lab.conf
	printf 'host_uuid = "00000000-0000-4000-8000-%012d"\n' "$number" >>/etc/libvirt/libvirtd.conf
}

# The test installs the packages. Linux can read zeros from Ganesha 4.3 with NFS 4.2.
set_up_packaged_host() {
	set_up_libvirt
	mask rpcbind.service rpcbind.socket rpc-statd-notify.service
	rm $units/systemd-logind.service # The agent learns of a shutdown from it.
	mkdir /mnt/v4 $units/systemd-modules-load.service.d
	echo 'nfs:/srv/v4 /mnt/v4 nfs vers=4.1,retry=15 0 0' >/etc/fstab
	# udev would do this.
	cat >$units/systemd-modules-load.service.d/kvm.conf <<-END
		[Service]
		ExecStartPost=/bin/sh -c '[ ! -e /dev/kvm ] || { chgrp kvm /dev/kvm && chmod 660 /dev/kvm; }'
	END
}

set_up_host() {
	set_up_libvirt
	mkdir -p /mnt/v3 /mnt/v4 /etc/haven
	cat >/etc/fstab <<-END
		nfs:/srv/v3 /mnt/v3 nfs vers=3,retry=15 0 0
		nfs:/srv/v4 /mnt/v4 nfs vers=4.2,retry=15 0 0
	END
	cp /lab/bin/haven /usr/bin/
	cp /lab/bin/havend /lab/bin/haven-helper /usr/sbin/
	cp /lab/units/* $units/
	start_at_boot haven-gate.service
	cd /lab/etc
	install -m 600 haven.yaml ca.pem gossip.key helper.password bmc.password ssh_config known_hosts nfs1.key /etc/haven/
	install -m 600 "$machine.pem" /etc/haven/host.pem
	install -m 600 "$machine.key" /etc/haven/host.key
}

# Management, storage and BMC networks.
for link in eth0:77 eth1:79 eth2:78; do
	ip address add "10.${link#*:}.0.$number/24" dev "${link%:*}"
	ip link set "${link%:*}" up
done

# If the test asks for it, guests get a bridge to the BMC network.
if [ -e /lab/guest-bridge ] && [ "$machine" != nfs ]; then
	modprobe bridge
	ip link add br0 up type bridge
	ip address flush dev eth2
	ip link set eth2 master br0
	ip address add "10.78.0.$number/24" dev br0
fi

if [ ! -e /etc/hostname ]; then
	set_up_common
	if [ "$machine" = nfs ]; then
		set_up_server
	elif [ -n "${packaged:-}" ]; then
		set_up_packaged_host
	else
		set_up_host
	fi
	echo "$machine" >/etc/hostname
	sync
fi
