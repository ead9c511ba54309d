# shellcheck shell=sh
# Shared by the scripts behind the Makefile's test targets. They run in the repository's
# top directory.

GO=${GO:-go}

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

# The next three skip vet, because the linter runs it.
short_test() {
	go_test -short -vet=off -timeout 20m "$@"
}

long_test() {
	go_test -vet=off -timeout 90m "$@"
}

race_test() {
	CGO_ENABLED=1 "$GO" test -count=1 -short -vet=off -timeout 20m -race "$@"
}
