#!/bin/sh
# Runs whole clusters in the simulator, in virtual time. Usage: make TARGET
set -eu
. test/common.sh

sim=./internal/testkit/sim
# make builds this for the targets that use it.
binary=$PWD/build/sim.test

SEEDS=${SEEDS:-20}
FIRST=${FIRST:-1}
# Tests with many variants, which "make simtest" skips.
sweeps='MasterKilledAfterEachStep|KilledAtEachCall|Pairs|DogSeeds|ConfiguredSeeds|Large.*|Ladder'
sweeps="$sweeps|Responses|Dogs|DiskActivity|KindsHappen|VariantsHappen|Detection"
SWEEPS=${SWEEPS:-"^Test($sweeps)\$"}

# A simulation runs one goroutine at a time. It is fastest on one processor, with little
# garbage collection and without post-quantum key exchange.
tune_runtime() {
	export GOMAXPROCS=1 GOGC=800 GOMEMLIMIT=2GiB GODEBUG=gcshrinkstackoff=1,tlsmlkem=0
}

simtest() {
	tune_runtime
	cd "$sim"
	"$binary" -test.short -test.timeout 20m "$@"
}

# batches prints the test flags for each batch of ten seeds, one batch a line.
batches() {
	end=$((FIRST + SEEDS))
	for n in $(seq "$FIRST" 10 $((end - 1))); do
		echo "-first $n -seeds $((end - n < 10 ? end - n : 10))"
	done
}

# play_seeds REGEXP runs these tests with SEEDS seeds from FIRST, one batch on each core.
# It prints each batch's result when the batch ends, and goes on after a failure.
play_seeds() (
	tune_runtime
	# shellcheck disable=SC2016 # The inner shell expands these.
	batches | xargs -L1 -P "$(nproc)" sh -c '
		tests=$1
		shift
		out=$("$0" -test.run "$tests" -test.timeout 2h "$@" 2>&1)
		failed=$?
		printf "%s: %s\n" "$*" "$out"
		exit $failed' "$binary" "$1"
)

case ${1:-} in
simtest-scripts) simtest -test.run '^TestScripts$' ;;
simtest-seeds) simtest -test.run '^TestSeeds$' ;;
simtest-others) simtest -test.skip "$SWEEPS|^TestScripts\$|^TestSeeds\$" ;;
sim) play_seeds '^TestSeeds$' ;; # SEEDS clusters with random faults, starting at seed FIRST.
sweeps) # Every variant of the scripts, and a sample with the race detector.
	GOGC=300 CGO_ENABLED=0 "$GO" test -count=1 -vet=off -timeout 90m "$sim"
	race_test -timeout 60m "$sim"
	;;
pairs) # Every kind of fault, alone and with every other kind.
	export GOGC=300
	go_test -timeout 2h -run '^TestPairs$' "$sim" -args -pairs
	;;
steps) # A crash at every ledger entry and every call; SEEDS seeds with each other configuration.
	export GOGC=300
	failed=0
	go_test -timeout 6h -run '^(TestMasterKilledAfterEachStep|TestKilledAtEachCall|TestCloudSeeds|TestChangesDuringFaults)$' \
		"$sim" -args -first "$FIRST" -seeds "$SEEDS" || failed=1
	go_test -timeout 6h -run '^(TestMembershipChangesDuringFaults|TestSettingsChangeDuringFaults|TestLargeClusterGrowsAndShrinks)$' \
		"$sim" -args -first "$FIRST" -seeds "$((SEEDS / 10 + 1))" || failed=1
	play_seeds '^(TestDogSeeds|TestConfiguredSeeds)$' || failed=1
	exit "$failed"
	;;
minimise) # Reduces the failing seed SEED to the faults that matter.
	export GOGC=300
	go_test -timeout 2h -v -run '^TestMinimise$' "$sim" -args -minimise "${SEED:?name the seed: make minimise SEED=17}"
	;;
days) # DAYS days with a power cut each hour, in which nothing may grow.
	tune_runtime
	go_test -run '^TestLongLife$' -v -timeout 10h "$sim" -args -days "${DAYS:-7}"
	;;
*) unknown_target "${1:-}" ;;
esac
