#!/bin/sh
# Collects the licence texts of all linked modules in build/licences. Usage: make licences
set -eu
out=build/licences

rm -rf "$out"
mkdir -p "$out"
modules=$("${GO:-go}" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/haven ./cmd/havend ./cmd/haven-helper)
echo "$modules" | sort -u | while read -r module dir; do
	found=
	for file in "$dir"/LICENSE* "$dir"/License* "$dir"/LICENCE* "$dir"/COPYING* "$dir"/NOTICE*; do
		[ -f "$file" ] || continue
		install -m 644 "$file" "$out/$(echo "$module" | tr / _).$(basename "$file")"
		found=1
	done
	[ -n "$found" ] || {
		echo "no licence in $module" >&2
		exit 1
	}
done
cp LICENSE NOTICE THIRD_PARTY.md "$out/"
