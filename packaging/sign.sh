#!/bin/sh
# Signs a release's checksums and indexes, which cover every package, and adds the public key.
# Usage: sign.sh DIRECTORY GPG_KEY
set -eu
key=${2:?usage: sign.sh DIRECTORY GPG_KEY}
cd "$1"
if ! gpg --batch --list-secret-keys -- "$key" >/dev/null; then
	echo "cannot sign the release: GPG has no secret key \"$key\"; see gpg --list-secret-keys" >&2
	exit 1
fi
sign() {
	gpg --batch --yes --armor --digest-algo SHA256 --local-user "$key" "$@"
}
sign --clearsign --output InRelease Release
sign --detach-sign repodata/repomd.xml
sign --detach-sign SHA256SUMS
gpg --batch --armor --export -- "$key" >haven.asc
