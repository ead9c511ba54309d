#!/bin/sh
# Runs the image's NFS-Ganesha without emulation, and exports DIRECTORY as /srv/v4.
# Usage: unshare --mount --pid --fork --kill-child ganesha.sh IMAGE DIRECTORY [OPTIONS]
# OPTIONS go into the block NFSV4. The list of clients outlives the server, as it would a reboot.
set -eu
[ $$ = 1 ] || { echo "$0 must run in namespaces of its own" >&2 && exit 2; }
root=$2.root
mkdir -p "$root" "$2.clients"
mount -o loop,ro "$1" "$root"
for dir in run srv tmp var/lib/nfs; do
	mount -t tmpfs tmpfs "$root/$dir"
done
mount -t proc proc "$root/proc"
mkdir "$root/srv/v4" "$root/run/ganesha" "$root/var/lib/nfs/ganesha"
mount --bind "$2" "$root/srv/v4"
mount --bind "$2.clients" "$root/var/lib/nfs/ganesha"
cat >"$root/run/ganesha.conf" <<END
NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }
NFSV4 { Only_Numeric_Owners = true; ${3:-} }
EXPORT {
  Export_Id = 1; Path = /srv/v4; Pseudo = /srv/v4; Protocols = 4; SecType = sys;
  Access_Type = RW; Squash = no_root_squash;
  FSAL { Name = VFS; }
}
END
# Ganesha changes its user ID, which cancels the signal of --kill-child. So this shell stays process 1.
chroot "$root" ganesha.nfsd -F -L STDERR -f /run/ganesha.conf &
wait $!
