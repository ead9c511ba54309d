#!/bin/sh
# Checks the models of the store's vote with spin, and that each planted mistake fails. Usage: make model
set -eu
. test/common.sh

command -v spin >/dev/null || fail "spin is missing. Install it: apt-get install spin gcc"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp test/search/model/*.pml "$work"
cd "$work"

# search MODEL OPTIMISATION FLAG... visits every state of a model, and writes the file "result".
search() {
	file=$1 level=$2
	shift 2
	spin "$@" -a "$file"
	gcc "$level" -w -DSAFETY -DNOREDUCE -DMEMLIM=8192 -o pan pan.c
	./pan -E -n -m1000000 -w26 >result
}

for model in *.pml; do
	search "$model" -O2 -DTERMS="${TERMS:-3}" -DWRITES="${WRITES:-5}"
	if ! grep -q 'errors: 0$' result || grep -qi 'not completed\|depth too small' result; then
		cat result
		fail "$model: FAIL: an assertion is violated, or the search is incomplete"
	fi
	echo "$model holds in $(awk '/states, stored/ { print $1 }' result) states"
	grep -o 'MISTAKE_[A-Z_]*' "$model" | while read -r mistake; do
		search "$model" -O0 -D"$mistake"
		grep -q 'assertion violated' result || fail "$model: FAIL: $mistake was not found"
		echo "$model fails with $mistake, as it must"
	done
done
