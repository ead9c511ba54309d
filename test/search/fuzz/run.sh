#!/bin/sh
# Runs every fuzz target of the module for a time, one on each core, from the inputs that
# earlier runs kept in corpus.tgz, and keeps those that it found worth it there.
# Usage: run.sh TIME [REGEXP], in the module's top directory; the expression picks
# targets by name. GO is the go command.
set -eu
time=$1 only=${2:-.} kept=test/search/fuzz/corpus.tgz out=build/fuzz
export GO="${GO:-go}" time out CGO_ENABLED=0
cache=$("$GO" env GOCACHE)/fuzz
mkdir -p "$cache" "$out"
rm -f "$out"/* "$out"/.*.log
[ ! -e "$kept" ] || tar -xzf "$kept" -C "$cache" --skip-old-files

targets() {
	grep -roE --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed -E 's|^(.*)/[^/]*:func (.*)$|\1 \2|' | grep -E " ($only)" | sort
}

[ -n "$(targets)" ] || { echo "no fuzz target is called $only" >&2; exit 1; }
targets | xargs -P "$(nproc)" -n 2 sh -c '
	log="$out/$(echo "${1#./}" | tr / _)_$2.log"
	package=$1 target=$2
	fuzz() {
		"$GO" test -run "^$" -fuzz "^$target\$" -fuzztime "$1" -fuzzminimizetime 10x -parallel 1 "$package" >"$log" 2>&1 ||
			{ grep -q "^    context deadline exceeded$" "$log" && ! grep -q "Failing input" "$log"; } # at the end of the time, a race in Go itself
	}
	# A slow target can spend all its time on the known inputs. It then runs again, until it has tried as many new ones.
	fuzz_new_inputs() {
		known=$(sed -n "s|.*baseline coverage: 0/\([0-9]*\) .*|\1|p" "$log" | head -n 1)
		grep -q "execs: " "$log" || fuzz "$((2 * ${known:-1000}))x"
	}
	if fuzz "$time" && fuzz_new_inputs; then
		echo "$1 $2: $(grep -o "execs: [0-9]*" "$log" | tail -n 1)"
	else
		echo "$1 $2: FAILED, see $log"
		touch "$out/failed"
	fi' sh

module=$("$GO" list -m)
tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -cf - -C "$cache" "$module" | gzip -n9 >"$kept"
[ ! -e "$out/failed" ] || { cat "$out"/*.log "$out"/.*.log 2>/dev/null | grep -A20 -e '--- FAIL' >&2; exit 1; }
