#!/usr/bin/env bash
# Shared by run and nightly, which source it in the repository's top directory.

# become_root SCRIPT ARG... starts the script again under sudo unless it runs as root.
become_root() {
	command -v go >/dev/null || PATH="$PATH:/usr/local/go/bin"
	[ "$(id -u)" != 0 ] || return 0
	if ! command -v sudo >/dev/null; then
		echo "$1 installs packages and makes network namespaces: run it as root" >&2
		exit 1
	fi
	exec sudo -n env "PATH=$PATH" ${RAPID_SEED:+"RAPID_SEED=$RAPID_SEED"} ${FIRST:+"FIRST=$FIRST"} ${SEEDS:+"SEEDS=$SEEDS"} "$@"
}

heading() {
	printf '\n=== %s (after %d s) ===\n' "$1" "$SECONDS"
}

# refuse MESSAGE reports a mistake in the arguments, and exits.
refuse() {
	echo "$1" >&2
	exit 2
}
