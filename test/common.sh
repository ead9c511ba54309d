# shellcheck shell=sh
# Shared by the scripts behind the Makefile's test targets. They run in the repository's
# top directory.

GO=${GO:-go}
# The simulator is faster if stacks do not shrink, and without post-quantum key exchange.
# shellcheck disable=SC2034 # sim.sh and unit.sh use it.
SIM_GODEBUG=gcshrinkstackoff=1,tlsmlkem=0

fail() {
	echo "$1" >&2
	exit 1
}

unknown_target() {
	echo "$0: unknown target \"$1\"; docs/dev/testing.md lists the targets" >&2
	exit 2
}

is_root() {
	[ "$(id -u)" = 0 ]
}

# go_test ARG... runs "go test" without cgo and without cached results.
go_test() {
	CGO_ENABLED=0 "$GO" test -count=1 "$@"
}

# The next three skip vet, because the linter runs it. Only short_test may use cached results.
# The linker and the tests are faster with less garbage collection.
short_test() {
	GOGC=400 CGO_ENABLED=0 "$GO" test -short -vet=off -timeout 20m "$@"
}

long_test() {
	go_test -vet=off -timeout 90m "$@"
}

# By default, every process with the race detector sleeps for a second before it exits.
race_test() {
	GORACE=atexit_sleep_ms=0 GOGC=400 CGO_ENABLED=1 "$GO" test -count=1 -short -vet=off -timeout 20m -race "$@"
}

# SHARD=K/N divides a long target into N runs, and selects the Kth.
SHARD=${SHARD:-1/1}
shard=${SHARD%/*} shards=${SHARD#*/}
case $SHARD in
[1-9]/[1-9]) [ "$shard" -le "$shards" ] ;;
*) false ;;
esac || fail "SHARD must be K/N with 1 <= K <= N <= 9, such as 1/2, not \"$SHARD\""

# this_shard copies the lines of its input that belong to SHARD.
this_shard() {
	sed -n "$shard~${shards}p"
}

# other_shards copies the remaining lines.
other_shards() {
	sed "$shard~${shards}d"
}
