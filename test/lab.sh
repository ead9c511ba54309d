#!/bin/sh
# Runs the tests on real libvirt, QEMU, BMCs and storage. Usage: sudo make TARGET
# shellcheck disable=SC2086 # Lists of tests and packages are split into words on purpose.
set -eu
. test/common.sh

# The scenarios that every change must pass.
CORE_SCENARIOS=${CORE_SCENARIOS:-TestPowerCut TestPowerCutAfterUpgrade TestMasterPowerCut TestKernelHang TestAgentKilled TestNetworkCut \
	TestStorageHungForAll TestReturningHost TestLockRelease TestDefinitions TestNewestDisks}
# Where the files of the lab's Linux guest are unpacked.
GUEST=${GUEST:-/var/cache/haven-lab/guest}

install_lab() {
	is_root || fail "the lab makes network namespaces and mounts: run it as root (sudo make lab)"
	.ci/install test/lab/packages.txt
	[ -e "$GUEST" ] || test/lab/guestos/unpack.sh "$GUEST"
}

lab_test() {
	export HAVEN_LAB_RUNS="${HAVEN_LAB_RUNS:-1}"
	go_test -tags lab -p 1 -parallel 2 -v "$@"
}

# tagged REGEXP prints the directories of the tests whose build constraint matches.
tagged() {
	grep -rl --include='*_test.go' "^//go:build$1" . 2>/dev/null | xargs -r -n1 dirname | sort -u
}

ceph_lab() {
	.ci/install test/lab/packages-ceph.txt
	CGO_ENABLED=1 "$GO" test -count=1 -tags lab,ceph -timeout 15m -v -run 'Ceph$' ./test/scenarios
}

# All scenarios together take more than an hour, so the nightly run has these in a part of their own.
VM_SCENARIOS='VM|Guest|Definition|Firmware|Start|Migration|Maintenance|Backup'
START_RACES='^TestStart(Races|GuardTime)'
APPARMOR_TESTS='^Test(MigrationAndFailoverUnderAppArmor|DestroyedCopyLeavesAccess|RunningVMKeepsItsOwner)$'
SEPARATE_KERNEL_TESTS="$APPARMOR_TESTS|^Test(BuiltIn|Protocol|Servers|StorageLease)\$"

# exactly NAME... prints a regular expression that matches only these names.
exactly() {
	names=$(printf '%s|' "$@")
	echo "^(${names%|})\$"
}

# host_scenarios prints the names of the scenarios that are not about VMs.
host_scenarios() {
	sed -n 's/^func \(Test[^(]*\)(.*/\1/p' test/scenarios/*_test.go | grep -vE "$VM_SCENARIOS" | LC_ALL=C sort -u
}

kernel_test() {
	is_root || fail "these tests make network namespaces and disk images: run them as root, with sudo"
	.ci/install test/real/kernels/packages.txt
	"$GO" test -count=1 -tags kernels -timeout 90m -v "$@" ./test/real/kernels
}

case ${1:-} in
packages) install_lab ;;
labcore)
	lab_test -timeout 25m -run "$(exactly $CORE_SCENARIOS)" ./test/scenarios | .ci/require-pass $CORE_SCENARIOS
	;;
adapters) # The lab's own tests, and each adapter against the real program.
	LAB_TESTS=${LAB_TESTS-$(tagged '.*\<lab\>' | sed '\,^\./test/,d')}
	lab_test -timeout 45m ./test/lab/... $LAB_TESTS
	;;
libvirttest) lab_test -timeout 20m ./vmrestart/libvirt/... ;; # Only the libvirt adapter.
scenarios) lab_test -timeout 2h ./test/scenarios ;;
hostlab) # The scenarios about hosts, networks and storage, except those of "labcore".
	others=$(host_scenarios | other_shards)
	lab_test -timeout 90m -skip "$VM_SCENARIOS|$(exactly $CORE_SCENARIOS $others)" ./test/scenarios
	;;
vmlab) # The scenarios about VMs, except those of "labcore" and "startraces".
	lab_test -timeout 60m -run "$VM_SCENARIOS" -skip "$START_RACES|$(exactly $CORE_SCENARIOS)" ./test/scenarios
	;;
startraces) # "virsh start" against itself and against a failover, and the time that the hook adds.
	HAVEN_LAB_RUNS=${HAVEN_LAB_RUNS:-10}
	lab_test -timeout 60m -run "$START_RACES" ./test/scenarios | .ci/require-pass TestStartRacesItself TestStartRacesFailover TestStartGuardTime
	;;
chaos) # MINUTES of random faults on five hosts. SEED repeats a run.
	export HAVEN_CHAOS="${MINUTES:-20}" HAVEN_CHAOS_SEED="${SEED:-}"
	go_test -tags lab -timeout 6h -v -run '^TestChaos' ./test/scenarios
	;;
database) # PostgreSQL in a Debian guest, through failovers, migrations and a snapshot.
	.ci/install test/real/database/packages.txt
	HAVEN_DATABASE_IMAGE=$(test/real/database/image.sh)
	export HAVEN_DATABASE_IMAGE
	go_test -tags lab,database -timeout 40m -v -run '^TestDatabase' ./test/scenarios | .ci/require-pass TestDatabaseKeepsAcknowledgedRows
	;;
kernels) kernel_test -skip "$SEPARATE_KERNEL_TESTS" ;; # Both of the next two.
nfsfailover) kernel_test -run '^TestNFS$' | .ci/require-pass TestNFS ;; # Failovers between real kernels on kernel NFS.
nfsfencing) kernel_test -skip "$SEPARATE_KERNEL_TESTS|^TestNFS\$" ;; # Denials, leases and the store's vote on kernel NFS.
apparmor) kernel_test -run "$APPARMOR_TESTS" ;; # Confined VMs on an export with no_root_squash.
nfslocks) kernel_test -run '^TestBuiltIn$' | .ci/require-pass TestBuiltIn ;; # Failovers with the built-in lock release.
nfsprotocol) kernel_test -run '^TestProtocol$' | .ci/require-pass TestProtocol ;; # The calls of that release, without agents.
servers) # Real watchdog drivers and KVM, on emulated servers. ONLY=REGEXP selects scenarios.
	kernel_test -run "^TestServers\$/(${ONLY:-.})" | .ci/require-pass TestServers
	;;
lease) # The storage lease, on emulated servers. ONLY=REGEXP selects cases. TIMERS=slow is for slow machines.
	rm -rf build/newer
	PACKAGE_VERSION=99.1 packaging/package.sh build/newer
	kernel_test -run "^TestStorageLease\$/(${ONLY:-.})" | .ci/require-pass TestStorageLease
	;;
ceph) # Stores and the blocklist, on a one-node Ceph; then "cephlab", unless CEPHLAB=no.
	CEPH_TESTS=${CEPH_TESTS-$(tagged ' ceph$')}
	.ci/install test/lab/packages-ceph.txt
	CGO_ENABLED=1 "$GO" vet -tags ceph $CEPH_TESTS ./internal/daemon/stores ./cmd/...
	CGO_ENABLED=1 "$GO" test -count=1 -race -tags ceph -timeout 15m -p 1 $CEPH_TESTS ./internal/daemon/stores
	[ "${CEPHLAB:-}" != no ] || exit 0
	if is_root; then
		install_lab
		ceph_lab
	else
		echo "the test of agents with a store in Ceph needs root: sudo make cephlab"
	fi
	;;
cephlab) ceph_lab ;; # Agents with a store or VM disks in Ceph.
scsi) # SCSI-3 reservations with the real fence agents, in a VM with the Linux SCSI target; then OCFS2 and GFS2.
	.ci/install test/real/scsi/packages.txt
	CGO_ENABLED=0 "$GO" test -tags scsi -c -o build/scsi.test ./test/real/scsi
	test/real/scsi/run.sh "$GUEST" build/scsi.test -test.v
	CGO_ENABLED=0 "$GO" test -tags scsi -c -o build/volumes.test ./test/real/volumes
	test/real/volumes/run.sh build/volumes.test -test.v
	;;
openstack) # The Nova client and whole failovers, against a real OpenStack in a Debian 13 root.
	.ci/install test/real/openstack/packages.txt
	test/real/openstack/install.sh
	go_test -tags lab,openstack -p 1 -timeout 30m -v -run '^(TestRealNova|TestOpenStack)$' ./test/real/platforms ./test/scenarios |
		.ci/require-pass TestRealNova TestOpenStack
	;;
*) unknown_target "${1:-}" ;;
esac
