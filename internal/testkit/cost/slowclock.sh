#!/bin/sh
# slowclock.sh GOROOT DIRECTORY writes an overlay for "go build" with which all clocks and timers
# of a program go N times slower, given -ldflags '-X runtime.slowdown=N'. To that program the
# machine is N times as fast, so that it can hold more hosts with their times as they are shipped.
# (Gupta and others, "To Infinity and Beyond: Time-Warped Network Emulation", NSDI 2006.)
set -eu
std=$1/src/runtime out=$2
mkdir -p "$out"

# change FILE OLD NEW
change() {
	[ "$(grep -c "^	return $2\$" "$std/$1")" = 1 ] || { echo "$std/$1 does not say \"return $2\" once" >&2; exit 1; }
	sed "s/^	return $2\$/	return $3/" "$std/$1" >"$out/$1.txt"
}
change time_nofake.go 'nanotime1()' 'slowed(nanotime1())'
change time.go 'time_now()' 'slowedNow(time_now())'

cat >>"$out/time.go.txt" <<'GO'

var slowdown = "1"

//go:nosplit
func slowed(mono int64) int64 {
	var by int64
	for i := range len(slowdown) {
		by = 10*by + int64(slowdown[i]-'0')
	}
	return mono / by
}

func slowedNow(sec int64, nsec int32, mono int64) (int64, int32, int64) {
	wall := sec*1e9 + int64(nsec) - mono + slowed(mono)
	return wall / 1e9, int32(wall % 1e9), slowed(mono)
}
GO
printf '{"Replace": {"%s": "%s", "%s": "%s"}}\n' "$std/time.go" "$out/time.go.txt" "$std/time_nofake.go" "$out/time_nofake.go.txt" >"$out/overlay.json"
