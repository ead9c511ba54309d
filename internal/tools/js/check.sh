#!/bin/sh
# Lints and type-checks the scripts in web/static, except those in exempt.txt, and tests the pace of polling.
# Usage: make jslint
set -eu
tools=internal/tools/js
failed=0

"$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.mjs" --max-warnings 0 web/static || failed=1

# tsc checks every file that a checked file imports, so its findings in exempt files are
# dropped here. A finding starts with "FILE(LINE,COLUMN)" and may continue on indented lines.
status=0
findings=$("$tools/node_modules/.bin/tsc" --project "$tools" --pretty false 2>&1) || status=$?
printf '%s' "$findings" | awk -F '(' '
	NR == FNR { exempt[$0]; next }
	!/^ / { drop = ($1 in exempt) }
	!drop { print; found = 1 }
	END { exit found }' "$tools/exempt.txt" - || failed=1

# Status 1 and 2 mean that tsc ran and reported findings.
if [ "$status" -gt 2 ]; then
	echo "tsc failed with status $status" >&2
	failed=1
fi

node --test web/polling_test.mjs || failed=1
exit "$failed"
