#!/bin/bash
# A kernel panic, a replug and a blackout with late storage, on hosts that take time to boot.
# Each must end with every host and VM up, without an operator.
# Usage: sudo make hosts SCRIPT=test/real/packages/hosts_power.sh [POST=2m] [BMC_BOOT=30s] [STORAGE_LATE=3m]
set -eu

# await COMMAND... waits for its success, and prints the status once a minute and at the end.
await() {
	local end=$((SECONDS + 900)) next=$((SECONDS + 20))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < end)) || { show "FAILED: $*" && exit 1; }
		((SECONDS < next)) || { show "waiting for $*" && next=$((SECONDS + 60)); }
		sleep 2
	done
	show "$*"
}

show() {
	printf '\n=== %d s: %s\n' "$SECONDS" "$1"
	kvm-01 haven status || true
}

running_vms() { kvm-01 virsh list --name --state-running && kvm-02 virsh list --name --state-running && kvm-03 virsh list --name --state-running; }

all_up() {
	local vms
	kvm-01 "haven status --check && haven status | grep -z '3 of 3 healthy.*3 of 3 protected.*none open'" &&
		vms=$(running_vms) && [ "$(sort <<<"$vms" | xargs)" = "db1 web1 web2" ]
}

kvm-01 haven init --cluster prod --store /mnt/nfs1 --bmc 10.1.0.11 --bmc-user haven --bmc-password-file /root/bmc.password --set fencing.pulled_plug=operator
for n in 2 3; do
	"kvm-0$n" "$(kvm-01 haven host add "kvm-0$n" --bmc "10.1.0.1$n" | grep -o 'haven join havenjoin.*')"
done
await kvm-01 haven status --check
for n in 1 2; do
	kvm-03 sed "s/db1/web$n/" db1.xml | "kvm-0$n" "truncate -s 1M /mnt/nfs1/web$n.img && virsh define /dev/stdin && virsh start web$n"
done
hosts post all "${POST:-2m}"
hosts bmc-boot all "${BMC_BOOT:-30s}"
hosts restore all previous
await all_up

echo "=== a kernel panic on kvm-03"
hosts panic kvm-03
await all_up

echo "=== the plug of kvm-02 is out for 10 s"
hosts unplug kvm-02
sleep 10
hosts plug kvm-02
await all_up

echo "=== a blackout, after which the storage is late"
hosts unplug all
hosts nomount all
hosts plug all
await running_vms
sleep "${STORAGE_LATE:-3m}"
show "the storage is still missing"
[ -z "$(kvm-01 ls -A /mnt/nfs1)$(running_vms)" ]
hosts mount all
await all_up
kvm-01 haven incidents
