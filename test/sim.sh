#!/bin/sh
# Runs whole clusters in the simulator, in virtual time. Usage: make TARGET
set -eu
. test/common.sh

sim=./internal/testkit/sim
binary=${SIM_BINARY:-$PWD/build/sim.test}

# number NAME VALUE MINIMUM prints the value without leading zeros, or fails.
number() {
	case $2 in
	'' | *[!0-9]* | ???????????????????*) fail "$1 must be a whole number of at most 18 digits, not \"$2\"" ;;
	esac
	[ "$2" -ge "$3" ] || fail "$1 must be at least $3, not $2"
	echo "$2" | sed 's/^0*\(.\)/\1/'
}

SEEDS=$(number SEEDS "${SEEDS:-20}" 1)
FIRST=$(number FIRST "${FIRST:-1}" 0)
SCHEDULE=$(number SCHEDULE "${SCHEDULE:-0}" 0)
REPEAT=$(number REPEAT "${REPEAT:-1}" 1)
MINUTES=$(number MINUTES "${MINUTES:-0}" 0)
# Tests with many variants, which "make simtest" skips.
sweeps='MasterKilledAfterEachStep|KilledAtEachCall|Pairs|DogSeeds|ConfiguredSeeds|Large.*|Ladder'
sweeps="$sweeps|Responses|Dogs|DiskActivity|KindsHappen|VariantsHappen|Detection"
SWEEPS=${SWEEPS:-"^Test($sweeps)\$"}
# The tests of "make random", each with its number of seeds in a round. One seed of
# TestConfiguredSeeds plays every configuration.
random_tests='TestSeeds:8 TestSiteSeeds:8 TestPredictionSeeds:8 TestTwoHostSeeds:8 TestTwoHostPredictions:8
	TestStatusSeeds:4 TestCloudSeeds:2 TestChangesDuringFaults:2 TestMembershipChangesDuringFaults:2
	TestSettingsChangeDuringFaults:2 TestConfiguredSeeds:1 TestDogSeeds:1 TestKdumpSeeds:1 TestInstantSiteSeeds:1
	TestCephSiteSeeds:4'

# A simulation runs one goroutine at a time. It is fastest on one processor, with little
# garbage collection.
tune_runtime() {
	export GOMAXPROCS=1 GOGC=800 GOMEMLIMIT=2GiB GODEBUG="$SIM_GODEBUG"
}

# seeded_go_test ARG... runs "go test" with the runtime in which seeds repeat, if that fits this Go.
seeded_go_test() {
	case ${SEEDED:-yes} in
	yes) flags=$(CGO_ENABLED=0 "$GO" run ./internal/testkit/overlay "$GO" build/overlay) ;;
	no) flags= ;;
	*) fail "SEEDED must be yes or no, not \"$SEEDED\"" ;;
	esac
	# shellcheck disable=SC2086 # The flags are split into words on purpose.
	GOGC=400 CGO_ENABLED=0 "$GO" test -vet=off $flags "$@"
}

build() {
	seeded_go_test -c -o "$binary" "$sim" >&2
}

# play FLAG... runs the test binary. Every target gives it the same settings, so that a failure repeats.
play() (
	tune_runtime
	cd "$sim"
	exec "$binary" -test.timeout 1h -schedule "$SCHEDULE" "$@"
)

# seeds COUNT TEST... prints a job for each test with each of COUNT seeds from FIRST.
seeds() {
	last=$((FIRST + $1 - 1))
	shift
	for seed in $(seq "$FIRST" "$last"); do
		printf "%s -seed $seed\n" "$@"
	done
}

# run_jobs reads lines of "TEST FLAG...", and runs one on each core. It goes on after a failure.
run_jobs() {
	xargs -r -L1 -P "$(nproc)" "$0" job || fail "some simulations failed: look for FAIL above"
}

# job TEST FLAG... runs one test, and prints its result in one piece.
job() {
	name=$1
	shift
	if out=$(play -test.run "^$name\$" -repeat "$REPEAT" "$@" 2>&1); then
		case $out in *'no tests to run'*) fail "$name $*: FAIL: the simulator has no such test" ;; esac
		printf '%s\n' "$name $*: $out"
		return
	fi
	printf '%s\n' "$name $*: FAIL" "$out"
	case "${1:-} $out" in
	*'make transcript'*) ;;
	'-seed '*) echo "To repeat this crash: make transcript SEED=$2 SCHEDULE=$SCHEDULE TEST=$name" ;;
	esac
	exit 1
}

# step_jobs prints the jobs that crash an agent at every step, and the one with a large cluster.
step_jobs() {
	printf '%s -seeds 1\n' TestLargeClusterGrowsAndShrinks TestMasterKilledAfterEachStep TestKilledAtEachCall TestMasterDiesDuringRoll TestMasterDiesDuringShutdown
}

# random_worker DIR END plays seeds until SEEDS have begun and the Unix time END has come.
# All workers follow the same sequence, and claim a seed by creating a directory in DIR. So the
# seeds that ran are always the start of that sequence, however many cores there are.
random_worker() {
	round=0 drawn=0
	while :; do
		for entry in $random_tests; do
			test=${entry%:*} count=${entry#*:}
			from=$((FIRST + (shard - 1) * 5000 + round * count))
			for seed in $(seq "$from" $((from + count - 1))); do
				[ "$drawn" -lt "$SEEDS" ] || [ "$(date +%s)" -lt "$2" ] || return 0
				drawn=$((drawn + 1))
				if mkdir "$1/$drawn" 2>/dev/null; then
					"$0" job "$test" -seed "$seed" -test.timeout 10m ||
						echo "  make sim TEST=$test FIRST=$seed SEEDS=1 SCHEDULE=$SCHEDULE" >>"$1/failed"
				elif [ ! -d "$1/$drawn" ]; then
					fail "cannot create the directory $1/$drawn"
				fi
			done
		done
		round=$((round + 1))
	done
}

# random_seeds runs a worker on each core, and prints how many seeds ran and which failed.
random_seeds() {
	dir=$(mktemp -d)
	trap 'rm -rf "$dir"' EXIT
	: >"$dir/failed"
	seq "$(nproc)" | xargs -I{} -P0 "$0" random_worker "$dir" $(($(date +%s) + MINUTES * 60))
	ran=$(find "$dir" -mindepth 1 -type d | wc -l)
	echo "$ran seeds ran, and $(wc -l <"$dir/failed") failed."
	sort "$dir/failed"
	echo "To repeat this run: make random FIRST=$FIRST SEEDS=$ran SHARD=$SHARD SCHEDULE=$SCHEDULE"
	[ ! -s "$dir/failed" ]
}

need_seed() {
	[ -n "${SEED:-}" ] || fail "SEED is missing. Name the seed: make $1 SEED=17"
	SEED=$(number SEED "$SEED" 0)
}

case ${1:-} in
build | job | random_worker) "$@" ;;
simtest) # The short form of every test but the sweeps. The two longest start first.
	build
	seeded_go_test -count=1 ./internal/testkit/seeded
	others=$("$binary" -test.list . | grep -E '^(Test|Fuzz|Example)' | grep -vE "$SWEEPS|^Test(Scripts|Seeds)\$")
	# shellcheck disable=SC2086 # The list is split into words on purpose.
	printf '%s -test.short -test.timeout 20m\n' TestScripts TestSeeds $others | run_jobs
	;;
sim) # SEEDS clusters with random faults, starting at seed FIRST.
	build
	seeds "$SEEDS" "${TEST:-TestSeeds}" | run_jobs
	;;
random) # Seeds of all random tests in turn, until SEEDS have run and MINUTES are over.
	build
	random_seeds
	;;
fixedcases) # The cases of "predictions" and "steps" that take no seed.
	build
	{
		echo TestPredictionMatrix
		step_jobs
	} | run_jobs
	;;
transcript) # The transcript of seed SEED in TEST on standard output, and all else on standard error.
	need_seed "$1"
	build
	# -pairs and -seeds enable the variants that only the nightly run plays.
	play -transcript "${TEST:-TestSeeds}" -seed "$SEED" -pairs -seeds 1
	;;
predictions) # Predicted failovers against their outcome: fixed cases, and SEEDS random ones.
	build
	{
		echo TestPredictionMatrix
		seeds "$SEEDS" TestPredictionSeeds
	} | run_jobs
	;;
twohosts) # SEEDS clusters of two hosts with random faults, and as many predictions.
	build
	seeds "$SEEDS" TestTwoHostSeeds TestTwoHostPredictions | run_jobs
	;;
sites) # SEEDS sites with the settings of "haven init", and events that hit all their hosts. As many run Ceph on their hosts.
	build
	situations=$(mktemp)
	trap 'echo "Seeds with each situation of guests:"; sort "$situations" | uniq -c; rm -f "$situations"' EXIT
	seeds "$SEEDS" TestSiteSeeds TestCephSiteSeeds | sed "s|\$| -situations $situations|" | run_jobs
	;;
statuses) # SEEDS clusters with lasting faults, in which an operator follows the status.
	build
	seeds "$SEEDS" TestStatusSeeds | run_jobs
	;;
sweeps) # Every variant of the scripts with Go's own scheduling.
	GOGC=300 CGO_ENABLED=0 "$GO" test -count=1 -vet=off -timeout 90m -skip '^TestPredictionMatrix$' "$sim"
	;;
simrace) # A sample of each test with the race detector. ONLY=REGEXP selects tests.
	# Each test is a job of its own, which uses one core.
	export SIM_BINARY="$PWD/build/simrace.test"
	CGO_ENABLED=1 "$GO" test -vet=off -race -c -o "$SIM_BINARY" "$sim"
	tests=$("$SIM_BINARY" -test.list "${ONLY:-.}" | grep '^Test') || fail "no test of the simulator matches ONLY=${ONLY:-}"
	echo "$tests" | sed 's/$/ -test.short/' | this_shard | run_jobs
	;;
pairs) # Every kind of fault, alone and with every other kind.
	build
	seq -f "TestPairs -pairs -shards 16 -shard %g" 0 15 | this_shard | run_jobs
	;;
steps) # A crash at every ledger entry and every call; SEEDS seeds in which settings and hosts change.
	build
	{
		step_jobs
		seeds "$SEEDS" TestCloudSeeds TestChangesDuringFaults TestMembershipChangesDuringFaults TestSettingsChangeDuringFaults
	} | run_jobs
	;;
configs) # SEEDS seeds with each configuration that "sim" does not draw.
	build
	seeds "$SEEDS" TestConfiguredSeeds TestDogSeeds TestKdumpSeeds | run_jobs
	;;
minimise) # Reduces the failing seed SEED to the faults that matter.
	need_seed "$1"
	build
	play -test.timeout 2h -test.v -test.run '^TestMinimise$' -minimise "$SEED" -repeat "$REPEAT"
	;;
days) # DAYS days with a power cut each hour, in which nothing may grow.
	tune_runtime
	go_test -run '^TestLongLife$' -v -timeout 10h "$sim" -args -days "${DAYS:-1}"
	;;
*) unknown_target "${1:-}" ;;
esac
