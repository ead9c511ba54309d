#!/bin/bash
# Builds packages and archives for each architecture in build/release, with checksums. The
# directory is also an apt and a dnf repository. Usage: make release [RELEASE_KEY=GPG_KEY]
set -euo pipefail
umask 022
export LC_ALL=C SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
architectures=(amd64 arm64)
work=build/release.work
out=$work/release

fail() {
	echo "make release: $1" >&2
	exit 1
}

# archive ARCH packs the files of both packages, laid out as they are installed.
archive() {
	local debs=("$out"/*_"$1".deb) name deb
	name=haven_$(dpkg-deb --field "${debs[0]}" Version | tr '~' -)_linux_$1
	for deb in "${debs[@]}"; do
		dpkg-deb --extract "$deb" "$work/$name"
	done
	tar -c -C "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner "$name" |
		gzip -n >"$out/$name.tar.gz"
}

index() (
	cd "$out"
	# GitHub renames a download with a tilde, which the version of a pre-release has.
	shopt -s nullglob
	for file in *~*; do
		mv "$file" "${file//\~/-}"
	done
	sha256sum haven* >SHA256SUMS
	apt-ftparchive packages . >../Packages
	apt-sortpkgs ../Packages >Packages
	gzip -nk Packages
	apt-ftparchive -o APT::FTPArchive::Release::Origin=Haven -o APT::FTPArchive::Release::Architectures="${architectures[*]}" \
		-o APT::FTPArchive::Release::Date="$(date -Ru -d "@$SOURCE_DATE_EPOCH")" release . >../Release
	mv ../Release .
	touch -d "@$SOURCE_DATE_EPOCH" ./*.rpm # The index records their times.
	createrepo_c --quiet --no-database --general-compress-type=gz --revision "$SOURCE_DATE_EPOCH" --set-timestamp-to-revision .
)

for tool in apt-ftparchive createrepo_c ${RELEASE_KEY:+gpg}; do
	command -v "$tool" >/dev/null || fail "$tool is not installed; run: sudo .ci/install packaging/release-tools.txt"
done
[ -z "${TAGS:-}" ] || fail "a release is built without TAGS; for this machine's architecture, run: make package TAGS='$TAGS'"

rm -rf "$work"
trap 'rm -rf "$work"' EXIT
for arch in "${architectures[@]}"; do
	GOARCH=$arch make --no-print-directory build PROGRAM_DIR="$work/$arch"
	GOARCH=$arch PROGRAM_DIR=$work/$arch packaging/package.sh "$out"
	archive "$arch"
done
index
if [ -n "${RELEASE_KEY:-}" ]; then
	packaging/sign.sh "$out" "$RELEASE_KEY"
else
	echo "the release is not signed; set RELEASE_KEY to a GPG key to sign it"
fi
rm -rf build/release
mv "$out" build/release
ls -d build/release/*
