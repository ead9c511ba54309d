#!/bin/sh
# Checks the models of the store's vote and the storage lease with spin, and that each planted mistake fails. Usage: make model
set -eu
. test/common.sh

command -v spin >/dev/null || fail "spin is missing. Install it: apt-get install spin gcc"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp test/search/model/*.pml "$work"
cd "$work"

# search MODEL OPTIMISATION TABLE FLAG... visits every state of a model, and writes the file "result".
# The hash table has 2^TABLE slots. A large one is slow to set up, and a small one is slow to fill.
search() {
	file=$1 level=$2 table=$3
	shift 3
	spin "$@" -a "$file"
	gcc "$level" -w -DSAFETY -DNOREDUCE -DMEMLIM=8192 -o pan pan.c
	./pan -E -n -m1000000 -w"$table" >result
}

for model in *.pml; do
	search "$model" -O2 26 -DTERMS="${TERMS:-3}" -DWRITES="${WRITES:-5}" -DTICKS="${TICKS:-2}" -DLEASES="${LEASES:-2}"
	if ! grep -q 'errors: 0$' result || grep -qi 'not completed\|depth too small' result; then
		cat result
		fail "$model: FAIL: an assertion is violated, or the search is incomplete"
	fi
	echo "$model holds in $(awk '/states, stored/ { print $1 }' result) states"
	grep -o 'MISTAKE_[A-Z_]*' "$model" | while read -r mistake; do
		search "$model" -O0 22 -D"$mistake"
		grep -q 'assertion violated' result || fail "$model: FAIL: $mistake was not found"
		echo "$model fails with $mistake, as it must"
	done
done
