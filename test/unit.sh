#!/bin/sh
# Runs the Go tests that need neither the simulator nor the lab. Usage: make TARGET
# shellcheck disable=SC2046,SC2086 # Package lists are split into words on purpose.
set -eu
. test/common.sh

# These run "go" or scripts. Go's test cache cannot see what those read.
UNCACHED='./test/contract ./test/contract/compat ./internal/testkit/overlay ./internal/daemon/hook'
# These run agents or child processes against the real clock. With the race detector or at
# full length, they run after the CPU-bound tests.
REALTIME=${REALTIME-./test/cli ./internal/agent/... ./internal/testkit/demo ./storagebeat ./fencing/ipmi}
# These have targets of their own.
SEPARATE=${SEPARATE-./internal/testkit/minicluster ./internal/testkit/sim ./test/upgrade}
# These start no goroutines, and the race detector makes them ten times slower.
PURE=${PURE-. ./detector ./internal/recovery/... ./internal/explain/summary ./test/contract/... ./test/search/mutants}

# plant_bugs FLAG... runs the tests against the bugs in test/search/mutants.
# Each bug needs a new build, and the compiler is faster with less garbage collection.
plant_bugs() {
	export GOGC=400 GOMEMLIMIT=2GiB
	go_test -timeout 3h -parallel 2 -v -run '^TestMutants$' ./test/search/mutants \
		-args -plant -only "${ONLY:-}" -shards "$shards" -shard $((shard - 1)) "$@"
}

# except PATTERNS EXCLUDED prints the packages that match PATTERNS but not EXCLUDED.
except() {
	included=$("$GO" list $1) && excluded=$("$GO" list -e $2) || return
	echo "$included" | grep -vxF "$excluded"
}

# compile PATTERN... fills the build cache, so that the compiler does not compete with running tests.
compile() {
	GOGC=400 CGO_ENABLED=0 "$GO" list -export -test -deps "$@" >/dev/null
}

# unit_packages prints the packages that can run in parallel.
unit_packages() {
	if [ -n "${UNIT:-}" ]; then
		echo "$UNIT"
	else
		except ./... "$REALTIME $SEPARATE"
	fi
}

case ${1:-} in
test) # Many tests mostly wait, so more of them run at once than there are cores.
	cached=$(except ./... "$UNCACHED $SEPARATE ./test/cli")
	compile ./...
	short_test -count=1 -p 1 $UNCACHED &
	code=0
	short_test -p 5 $cached || code=1
	wait $! || code=1
	# These come last, because their clusters hold elections when the machine stalls for a second.
	short_test -run '^TestPowerCut$' ./internal/testkit/minicluster || code=1
	short_test -count=1 -parallel 4 ./test/cli || code=1
	exit $code
	;;
compiler) # Checks that the race detector can be used.
	command -v $("$GO" env CC) >/dev/null ||
		fail "the race detector needs a C compiler: apt-get install gcc libc6-dev"
	;;
race) # The packages that start goroutines, with the race detector.
	unit=$(unit_packages)
	unit=$(except "$unit" "$PURE")
	realtime=$(except "$REALTIME" "./test/cli ./internal/testkit/demo")
	race_test $unit
	race_test $realtime
	race_test -run '^TestPowerCut$' ./internal/testkit/minicluster
	;;
long) # The tests of "make test" at full length, with many more random cases.
	unit=$(unit_packages)
	long_test $unit
	long_test -p 1 $REALTIME
	;;
clusters) # Whole clusters in real time, one at a time, without and with the race detector.
	long_test ./internal/testkit/minicluster
	race_test -p 1 ./internal/testkit/minicluster ./test/cli ./internal/testkit/demo
	;;
agents) # A quick part of "clusters": the API description, hostile peers, events across agents.
	go_test -timeout 10m -run '^(TestAnswersAreAsDescribed|TestHostilePeers|TestEventsGoOnElsewhere)$' \
		./internal/testkit/minicluster
	go_test -timeout 5m -run '/cluster$' ./test/cli
	;;
upgradetest) # Agents of the former version, built from git, beside those of this one.
	go_test -timeout 25m -v -parallel 3 ./test/upgrade |
		.ci/require-pass TestRollingUpgrade TestUpgradeOfTwoHosts TestStoredDataOpens TestFormerLedger
	go_test -timeout 10m -v -skip TestNothingIsLost ./test/contract/compat |
		.ci/require-pass TestGoldenIsOfTheFormerVersion TestPlantedChanges
	;;
model) test/search/model/check.sh ;; # The store's vote and the storage lease in the model checker spin.
mutants) # Plants bugs one at a time; a test must find each. ONLY=REGEXP selects some.
	plant_bugs
	;;
simmutants) # The same for the bugs that only the simulator finds.
	export GODEBUG="$SIM_GODEBUG"
	plant_bugs -sim
	;;
*) unknown_target "${1:-}" ;;
esac
