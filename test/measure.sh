#!/bin/sh
# Takes the measurements of docs/reference/performance.md. Usage: make TARGET
set -eu
. test/common.sh

# sim_rows TEST FILE FLAG... runs a simulator test and prints what it logs from FILE.
# If the test fails, it prints the whole output instead.
sim_rows() {
	name=$1 file=$2
	shift 2
	out=$(go_test -run "^$name\$" -v -timeout 4h ./internal/testkit/sim -args "$@" 2>&1) || fail "$out"
	printf '%s\n' "$out" | sed -n "s/^ *$file:[0-9]*: //p"
}

# row CELL... prints a row of a Markdown table.
row() {
	printf '| %s ' "$@"
	echo '|'
}

detection() {
	sim_rows TestDetection detection_test.go -table "${LIVES:-1}"
}

phases() {
	export HAVEN_LAB_RUNS="${HAVEN_LAB_RUNS:-5}" HAVEN_LAB_ROWS="${ROWS:-}"
	go_test -tags lab -timeout 90m -v -run '^TestPhaseTable$' ./test/scenarios
}

outages() {
	export HAVEN_LAB_RUNS="${HAVEN_LAB_RUNS:-5}"
	.ci/install gcc libc6-dev test/lab/packages-ceph.txt
	for test in '^TestRoomOutage$' '^TestMainsLost(NFS|SCSI)$' '^TestWatchdog$/together'; do
		go_test -tags lab -timeout 30m -v -run "$test" ./test/scenarios
	done
	CGO_ENABLED=1 "$GO" test -count=1 -tags lab,ceph -timeout 30m -v -run '^TestMainsLostCeph$' ./test/scenarios
}

# build_former DIR builds the programs of the commit in test/upgrade/former.
build_former() (
	tree=$(mktemp -d)
	trap 'rm -rf "$tree"' EXIT
	git archive "$(tail -n 1 test/upgrade/former)" | tar -x -C "$tree"
	CGO_ENABLED=0 "$GO" build -C "$tree" -buildvcs=false -o "$1/" ./cmd/havend ./cmd/haven ./cmd/haven-helper
)

case ${1:-} in
bench) # The Go benchmarks, then "detection" and, unless PHASES=no, "phases".
	CGO_ENABLED=0 "$GO" test -run '^$' -bench . -benchmem -timeout 30m ./...
	detection
	[ "${PHASES:-}" != no ] || exit 0
	if is_root; then
		test/lab.sh packages
		phases
	else
		echo "measuring the phases of a recovery needs root: sudo make phases"
	fi
	;;
detection) detection ;; # Detection time and false alarms on a noisy network.
phases) phases ;;       # The duration of each phase of a recovery in the lab. ROWS=REGEXP selects some.
outages) outages ;;     # A loss of mains power with each proof, and a room-wide outage, in the lab.
hbal) # Rebalancing against Ganeti's hbal, on CLUSTERS generated clusters of each size.
	.ci/install ganeti-htools
	go_test -timeout 1h -v ./test/search/hbal -args -clusters "${CLUSTERS:-50}"
	;;
stalls) # How long a healthy host may stall with each profile, and what a hang costs.
	sim_rows TestStallTolerance stall_test.go -table "${LIVES:-1}"
	;;
scale) # The cost of simulated clusters of SIZES hosts, and of a ledger of 1 000 hosts.
	rows=$(sim_rows TestCostPerHost scale_test.go -scale "${SIZES:-25,100}")
	row hosts 'CPU, s' MiB 'beats read a second' 'gossip, KiB/s' 'reports and Raft, KiB/s' 'the master sends, KiB/s' \
		'it takes of a core' 'found after, s' '100 VMs run after, s' 'lost master found after, s' \
		'all hosts started: healthy after, s' 'all VMs run after, s' 'snapshot, MiB'
	echo '|---|---|---|---|---|---|---|---|---|---|---|---|---|---|'
	printf '%s\n' "$rows"
	CGO_ENABLED=0 "$GO" test -run '^$' -bench '^BenchmarkLarge$' -benchtime 10x -timeout 30m ./internal/recovery
	;;
sockets) # Clusters of SOCKETS hosts on real sockets, with a clock that is SLOW times slower.
	internal/testkit/cost/slowclock.sh "$("$GO" env GOROOT)" "$PWD/build/slowclock"
	CGO_ENABLED=0 "$GO" test -c -o build/sockets.test -overlay build/slowclock/overlay.json \
		-ldflags "-X runtime.slowdown=${SLOW:-1}" ./internal/testkit/minicluster
	row hosts 'of a core, each' 'MiB, each' 'the master, of a core' 'founded after, s' 'five found dead after, s' \
		'their 100 VMs run after, s' 'lost master found after, s' 'all hosts started: healthy after, s' 'all VMs run after, s'
	# The files are kept in memory, because all hosts would share one disk.
	PATH="$(dirname "$GO"):$PATH" TMPDIR=/dev/shm \
		build/sockets.test -test.run '^TestManyHosts$' -test.v -test.timeout 60m -sockets "${SOCKETS:-25,100}"
	;;
footprint) # The cost of idle agents and helpers with 100 VMs in the lab, over LENGTH.
	export HAVEN_FOOTPRINT="${LENGTH:-10m}"
	go_test -tags lab -timeout 6h -v -run '^TestFootprint$' ./test/scenarios
	;;
idle) # The CPU time of three idle hosts in the lab, beside three of the former version, over LENGTH.
	export HAVEN_FOOTPRINT="${LENGTH:-3m}" HAVEN_FORMER="$PWD/build/former"
	build_former "$HAVEN_FORMER"
	go_test -tags lab -timeout 6h -v -run '^TestIdleCost$' ./test/scenarios
	;;
migrations) # Haven's live migration beside virsh's in the lab, ROUNDS times each.
	export HAVEN_MIGRATIONS="${ROUNDS:-5}"
	go_test -tags lab -timeout 30m -v -run '^TestMigrationSpeed$' ./test/scenarios
	;;
crowded) # A failover, a maintenance and the daily commands at sites with SIZES definitions, in the lab.
	export HAVEN_CROWDED="${SIZES:-100,1000}" HAVEN_LAB_RUNS="${HAVEN_LAB_RUNS:-1}"
	if [ -n "${PROFILES:-}" ]; then # The directory for CPU profiles.
		.ci/install linux-perf
		HAVEN_CROWDED_PROFILES=$(realpath -m "$PROFILES")
		export HAVEN_CROWDED_PROFILES
	fi
	go_test -tags lab -timeout 60m -v -run '^TestCrowdedSite$' ./test/scenarios
	;;
*) unknown_target "${1:-}" ;;
esac
