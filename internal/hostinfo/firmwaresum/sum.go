// Package firmwaresum computes the checksums of UEFI variables and TPM state that heartbeats carry. They show the
// master that its copy of a VM's state is outdated, when the VM's host cannot send a new one.
package firmwaresum

import (
	"errors"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
)

// TPMFiles returns the names under which swtpm keeps a TPM 2.0 and a TPM 1.2. Its other
// files hold the state of a running or suspended VM, which a boot must not use.
func TPMFiles() []string { return []string{"tpm2-00.permall", "tpm-00.permall"} }

// Of returns the checksum of a VM's local UEFI variables and TPM state, given in that order. Ledgers and heartbeats
// store it, so it must not change between versions.
func Of(contents ...[]byte) haven.FirmwareSum {
	if len(contents) == 0 {
		return 0
	}
	h := newHash()
	for _, content := range contents {
		_, _ = h.Write(content) // never fails
	}
	return sumOf(h)
}

func newHash() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

func sumOf(h hash.Hash32) haven.FirmwareSum { return max(1, haven.FirmwareSum(h.Sum32())) }

// version identifies one content of a file.
type version struct {
	path          string
	inode         uint64
	size, changed int64
}

// timeResolution exceeds the resolution of file times. Two writes within it may get the same time.
const timeResolution = 2 * time.Second

// settled reports whether the next write is certain to give the file another version.
func (v version) settled() bool { return time.Since(time.Unix(0, v.changed)).Abs() > timeResolution }

// currentVersion finds the file at a path, or in swtpm's directory at that path.
func currentVersion(path string) (version, error) {
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		dir := path
		for _, name := range TPMFiles() {
			path = filepath.Join(dir, name)
			if info, err = os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
				break
			}
		}
	}
	if err != nil {
		return version{}, err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok || !info.Mode().IsRegular() || info.Size() > maxSize {
		return version{}, errors.New("it is not a regular file of firmware state")
	}
	return version{path: path, inode: st.Ino, size: st.Size, changed: st.Ctim.Nano()}, nil
}

// maxSize is that of the raw flash image of an ARM guest.
const maxSize = 64 << 20

// ofFiles is Of for the content of some files, which it does not keep in memory.
func ofFiles(files []version) (haven.FirmwareSum, error) {
	h := newHash()
	for _, file := range files {
		f, err := os.OpenFile(file.path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // It may have become a pipe.
		if err != nil {
			return 0, err
		}
		_, err = io.CopyN(h, f, file.size)
		_ = f.Close() // Nothing was written.
		if err != nil {
			return 0, err
		}
	}
	return sumOf(h), nil
}
