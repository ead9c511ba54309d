#!/bin/sh
# Runs the Go tests that need neither the simulator nor the lab. Usage: make TARGET
# shellcheck disable=SC2046,SC2086 # Package lists are split into words on purpose.
set -eu
. test/common.sh

# These run agents or child processes against the real clock, so they never run beside
# CPU-bound tests.
REALTIME=${REALTIME-./test/cli ./internal/agent/... ./internal/testkit/demo ./storagebeat ./fencing/ipmi}
# These have targets of their own.
SEPARATE=${SEPARATE-./internal/testkit/minicluster ./internal/testkit/sim ./test/upgrade}
# These start no goroutines, and the race detector makes them ten times slower.
PURE=${PURE-. ./detector ./internal/recovery ./test/docs ./test/compat ./test/mutants}

# plant_bugs FLAG... runs the tests against the bugs in test/mutants.
plant_bugs() {
	go_test -timeout 3h -v -run '^TestMutants$' ./test/mutants -args -plant -only "${ONLY:-}" "$@"
}

# except PATTERNS EXCLUDED prints the packages that match PATTERNS but not EXCLUDED.
except() {
	included=$("$GO" list $1) && excluded=$("$GO" list -e $2) || return
	echo "$included" | grep -vxF "$excluded"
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
test)
	unit=$(unit_packages)
	short_test $unit
	short_test $REALTIME
	short_test -run '^TestPowerCut$' ./internal/testkit/minicluster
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
	go_test -timeout 15m -v -parallel 3 ./test/upgrade |
		.ci/require-pass TestRollingUpgrade TestUpgradeOfTwoHosts TestStoredDataOpens TestFormerLedger
	go_test -timeout 10m -v -skip TestNothingIsLost ./test/compat |
		.ci/require-pass TestGoldenIsOfTheFormerVersion TestPlantedChanges
	;;
model) test/model/check.sh ;; # The store's vote in the model checker spin.
mutants) # Plants bugs one at a time; a test must find each. ONLY=REGEXP selects some.
	plant_bugs
	;;
simmutants) # The same for the bugs that only the simulator finds.
	plant_bugs -sim
	;;
*) unknown_target "${1:-}" ;;
esac
