#!/bin/bash
# Creates a cluster and fails a host in each way.
# Usage: sudo make hosts SCRIPT=test/real/packages/hosts_example.sh
set -eu

# await LINE waits until a command line succeeds on kvm-01.
await() {
	timeout 180 kvm-01 "until $1; do sleep 1; done" || {
		kvm-01 haven status
		exit 1
	}
}

kvm-01 haven init --cluster prod --store /mnt/nfs1 --bmc 10.1.0.11 --bmc-user haven --bmc-password-file /root/bmc.password --set fencing.pulled_plug=operator
for n in 2 3; do
	"kvm-0$n" "$(kvm-01 haven host add "kvm-0$n" --bmc "10.1.0.1$n" | grep -o 'haven join havenjoin.*')"
done
await 'haven status --check >/dev/null'

hosts hang kvm-03
await "haven vm list | grep 'db1 .*kvm-0[12]'"
# Haven powers the fenced host on again.
await "haven status | grep '3 of 3 healthy'"

for pair in disconnect:connect off:on unplug:on; do
	hosts "${pair%:*}" kvm-03
	await "haven status | grep '2 of 3 healthy'"
	hosts "${pair#*:}" kvm-03
	await "haven status | grep '3 of 3 healthy'"
done
