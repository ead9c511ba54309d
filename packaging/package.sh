#!/bin/sh
# Builds the manual, the shell completions, and the deb and rpm packages in
# build/packages. "make package" builds what this needs and runs it.
# Usage: package.sh [DIRECTORY]; with a directory, it only packs the same files again, there.
# PROGRAM_DIR and GOARCH then select the programs of another architecture.
set -eu
GO=${GO:-go}

# git_version prints a version made from the last tag or, without one, from the number of
# commits. A later commit has a higher version.
git_version() {
	tag=$(git describe --tags --match 'v[0-9]*' --dirty 2>/dev/null |
		sed 's/^v//; s/-dirty$/.dirty/; s/-\([0-9]*\)-g\([0-9a-f]*\)/+\1.g\2/; s/-/~/g')
	echo "${tag:-0.0.0+$(git rev-list --count HEAD).g$(git rev-parse --short HEAD)}"
}

version=${PACKAGE_VERSION:-$(git_version)}
# The same commit gives the same packages, byte for byte.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}

pack() {
	case " ${TAGS:-} " in
	*" ceph "*) LIBRADOS=librados2 ;;
	*) LIBRADOS= ;;
	esac
	ARCH=$("$GO" env GOARCH)
	export VERSION="$version" PROGRAM_DIR="${PROGRAM_DIR:-bin}" SOURCE_DATE_EPOCH ARCH LIBRADOS
	mkdir -p "$1"
	for package in haven haven-cli; do
		for format in deb rpm; do
			bin/nfpm package -f "packaging/$package.nfpm.yaml" -p "$format" -t "$1/" >/dev/null
		done
	done
}

if [ $# != 0 ]; then
	pack "$1"
	exit
fi

rm -rf build/doc build/man build/completion build/packages
mkdir -p build/man build/completion
CGO_ENABLED=0 "$GO" run ./packaging/manual -date "$(date -u -d "@$SOURCE_DATE_EPOCH" +%F)" -version "$version" -docs build/doc build/man
for shell in bash zsh fish; do
	bin/haven completion "$shell" >"build/completion/haven.$shell"
done
pack build/packages
ls build/packages/*
