package fileid

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	fileFormat = "f1"
	local      = "local" // in place of the type of a file system that one host mounts
)

// file is the identity of a regular file or a directory. Unknown fields are empty.
type file struct {
	fs         string // the type in the mount table, or local
	inode      string
	birth      string
	generation string // digest of the inode's generation number, on local and NFS mounts
	handle     string // digest of the NFS file handle, or of the UUID of an OCFS2 or GFS2 volume
	// source is a digest of the name under which the host has mounted a file system that gives only inode numbers.
	// Such a file has no generation, so the source is written in that field, after sourceMark.
	source string
}

const sourceMark = "@"

func (f file) String() string {
	generation := f.generation
	if f.source != "" {
		generation = sourceMark + f.source
	}
	return strings.Join([]string{fileFormat, f.fs, f.inode, f.birth, generation, f.handle}, ":")
}

func parseFile(id string) (file, bool) {
	p := strings.Split(id, ":")
	if len(p) != 6 || p[0] != fileFormat || p[1] == "" || p[2] == "" {
		return file{}, false
	}
	generation, source, _ := strings.Cut(p[4], sourceMark)
	return file{fs: p[1], inode: p[2], birth: p[3], generation: generation, handle: p[5], source: source}, true
}

func differ(a, b string) bool { return a != "" && b != "" && a != b }
func agree(a, b string) bool  { return a != "" && a == b }

func (f file) same(g file) bool {
	switch {
	case f.fs == local && g.fs == local, f.inode != g.inode, differ(f.birth, g.birth):
		return false
	case f.fs == g.fs:
		return !differ(f.handle, g.handle)
	case f.fs == local || g.fs == local:
		// One host may be the file server. New file systems number their inodes alike, so
		// the inode number alone could as well be that of a local copy.
		return !differ(f.generation, g.generation) && (agree(f.birth, g.birth) || agree(f.generation, g.generation))
	}
	return !differ(f.generation, g.generation)
}

// confirms reports whether more than a small inode number says that two identities are of one file.
func (f file) confirms(g file) bool {
	randomInodes := f.fs == "fuse.glusterfs" && g.fs == f.fs // They are made from each file's UUID.
	return randomInodes || agree(f.birth, g.birth) || agree(f.generation, g.generation) || agree(f.handle, g.handle)
}

func fileOf(path string, st *unix.Statx_t) (file, error) {
	mounts, err := ReadMounts()
	if err != nil {
		return file{}, err
	}
	f := file{fs: local, inode: strconv.FormatUint(st.Ino, 36)}
	if mount := mounts.mountOf(st); sharedType(mount.Type) {
		f.fs = mount.Type
		f.source = sourceOf(mount)
	}
	if st.Mask&unix.STATX_BTIME != 0 && st.Btime.Sec > 0 {
		// In microseconds, because SMB rounds.
		f.birth = strconv.FormatInt(st.Btime.Sec*1e6+int64(st.Btime.Nsec)/1e3, 36)
	}
	if onVolume(f.fs) {
		f.handle, err = volumeOf(f.fs, path, st)
		return f, err
	}
	nfs := f.fs == "nfs" || f.fs == "nfs4"
	if !nfs && f.fs != local {
		return f, nil // The handles of FUSE, for one, differ from mount to mount.
	}
	h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) || errors.Is(err, unix.EOVERFLOW) {
		return f, nil // The file system has no handles, or a system call filter forbids them.
	} else if err != nil {
		return file{}, fmt.Errorf("get file handle: %w", err)
	}
	handle := h.Bytes()
	if nfs {
		if handle = serverHandle(handle); len(handle) > 0 {
			f.handle = digest(string(handle))
		}
	}
	f.generation = generation(handle, st.Ino)
	return f, nil
}

// serverHandle extracts the server's file handle from that of the Linux NFS client,
// which is the file ID (8 bytes), the file type (4), a length (2) and the server's handle.
func serverHandle(h []byte) []byte {
	const header = 14
	if len(h) < header {
		return nil
	}
	n := int(binary.NativeEndian.Uint16(h[header-2:]))
	return h[header:min(header+n, len(h))]
}

// generation returns a digest of the word after the inode number in a file handle. On
// ext4 and XFS that is a random generation number. A Linux NFS server embeds the local
// handle in its own, so the server and its clients find the same word.
func generation(handle []byte, inode uint64) string {
	at := bytes.LastIndex(handle, binary.LittleEndian.AppendUint32(nil, uint32(inode)))
	if at < 0 {
		return ""
	}
	rest := bytes.TrimPrefix(handle[at+4:], binary.LittleEndian.AppendUint32(nil, uint32(inode>>32)))
	if len(rest) < 4 {
		return ""
	}
	return digest(string(rest[:4]))[:8]
}
