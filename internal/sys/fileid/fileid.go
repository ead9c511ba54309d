// Package fileid tells whether two hosts see the same file, directory or block device.
//
// Each host computes an identity with [Of], and [Same] compares two of them. The
// answer errs toward "different": a copy must never pass for the original.
//
// Identities are stored in the ledger. Their first field names the format, and a
// format that this version does not know is the same as nothing.
package fileid

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"golang.org/x/sys/unix"
)

// unidentified is the identity of everything that no other host can recognise.
const unidentified = "none"

// Of returns the identity of what is at path, following symbolic links. It opens
// nothing, so it needs no read permission. It blocks while the storage hangs: the
// agent calls it in a child process.
func Of(path string) (string, error) {
	var st unix.Statx_t
	const want = unix.STATX_TYPE | unix.STATX_INO | unix.STATX_BTIME | unix.STATX_MNT_ID
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, want, &st); err != nil {
		return "", fmt.Errorf("stat %s: %w", path, err)
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG, unix.S_IFDIR:
		f, err := fileOf(path, &st)
		if err != nil {
			return "", fmt.Errorf("identify %s: %w", path, err)
		}
		return f.String(), nil
	case unix.S_IFBLK:
		d, err := deviceOf("/sys", st.Rdev_major, st.Rdev_minor)
		if err != nil {
			return "", fmt.Errorf("identify %s: %w", path, err)
		}
		return d.String(), nil
	}
	return unidentified, nil
}

// Same reports whether identities from two different hosts demonstrably belong to one
// file or device. It is not for identities from one host: a local file is not the
// same as anything local, even when both identities are equal, as on cloned hosts.
func Same(a, b string) bool {
	if fa, ok := parseFile(a); ok {
		fb, ok := parseFile(b)
		return ok && fa.same(fb)
	}
	da, okA := parseDevice(a)
	db, okB := parseDevice(b)
	return okA && okB && da.same(db)
}

// Ambiguous reports whether two identities are the [Same] only by an inode number, which files on two file systems
// can have in common.
func Ambiguous(a, b string) bool {
	fa, okA := parseFile(a)
	fb, okB := parseFile(b)
	return okA && okB && fa.same(fb) && !fa.confirms(fb)
}

// Shared reports whether other hosts can have the same file or device: it is on a
// network or cluster file system, or a block device with a worldwide identifier. Only
// [Same] tells whether a given host has it. A file that this host exports by NFS is not
// Shared here, but is the Same as what the NFS clients see.
func Shared(id string) bool {
	if f, ok := parseFile(id); ok {
		return f.fs != local
	}
	_, ok := parseDevice(id)
	return ok
}

// digest shortens an identifier. It also keeps NFS file handles, which grant access to
// a file, out of the ledger.
func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:8])
}

// FileSystem returns the type of the shared file system that holds a file, "local" for any other file,
// and "" for a device.
func FileSystem(id string) string {
	f, _ := parseFile(id)
	return f.fs
}

// OnNFS reports whether a file is on an NFS mount of the host that identified it.
func OnNFS(id string) bool {
	fs := FileSystem(id)
	return fs == "nfs" || fs == "nfs4"
}
