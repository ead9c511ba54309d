#!/bin/bash
# Runs on a host of the kernel lab after a failure. It prints what tells a storage lease that was given up from a
# tap without its filter.

# tcx_programs INDEX counts the programs on a device's tcx ingress, which Debian 12's bpftool does not know.
# The numbers are those of the system call bpf, BPF_PROG_QUERY and BPF_TCX_INGRESS.
tcx_programs() {
	# shellcheck disable=SC2016 # The variables are Perl's.
	perl -e '$query = pack("LLx56", $ARGV[0], 46); print syscall(321, 16, $query, 64) < 0 ? "no" : unpack("x24L", $query)' "$1"
}

echo "States of the lease in this boot:"
journalctl -b -u havend -o short-precise --no-hostname | grep -i 'storage lease'
echo "It is $(date +%T), and the uptime is $(cut -d' ' -f1 /proc/uptime) s."
echo "The deadline in nanoseconds of uptime, or zero without a lease, and the serial number; both are little-endian:"
bpftool map dump pinned /sys/fs/bpf/haven_lease | head -n 4
echo "Filters on the root cgroup:"
bpftool cgroup show /sys/fs/cgroup
for file in /run/libvirt/qemu/*.pid; do
	[ -e "$file" ] || continue
	sed -n 's/^iff:\s*//p' "/proc/$(<"$file")"/fdinfo/* | while read -r tap; do
		echo "$(basename "$file" .pid) has the tap $tap, with $(tcx_programs "$(<"/sys/class/net/$tap/ifindex")") tcx programs and these classifiers:"
		tc filter show dev "$tap" ingress
	done
done
