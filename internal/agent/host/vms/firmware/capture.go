package firmware

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// maxContent bounds the size of the UEFI variables or the TPM state. The raw flash image of an ARM guest has 64 MiB.
	maxContent = 64 << 20
	// minFileIdle is how long a file must be left alone before it is copied. The firmware updates
	// a variable in several writes, which follow each other much faster.
	minFileIdle = 50 * time.Millisecond
	// maxReads bounds the attempts to read a file while nothing writes to it.
	maxReads = 30
)

// Capture takes a consistent snapshot of the UEFI variables and TPM state at l. It fails with ErrNotYet if
// libvirt has not created one of these parts yet.
//
// Capture flushes the files to disk before it returns. After a power failure, the local files are therefore
// never older than a captured copy. Restore relies on this.
func (s *Store) Capture(ctx context.Context, l Location) (State, error) {
	parts := l.parts()
	for i, p := range parts {
		var err error
		if parts[i], err = s.capture(ctx, p); errors.Is(err, fs.ErrNotExist) {
			return State{}, p.wrapError(ErrNotYet)
		} else if err != nil {
			return State{}, p.wrapError(err)
		}
	}
	return newState(parts), nil
}

func (s *Store) capture(ctx context.Context, p part) (part, error) {
	external, err := s.isSharedOrDevice(p.Path)
	if err != nil {
		return p, err
	}
	if external {
		p.Shared = true
		if p.ID, err = s.identify(ctx, p); err == nil && !fileid.Shared(p.ID) {
			err = errors.New("it is neither a local file nor on storage that other hosts can identify; move it to one of these")
		}
		return p, err
	}
	if p, err = readSettled(ctx, p); err != nil {
		return p, err
	}
	file, err := filepath.EvalSymlinks(filepath.Join(p.Path, p.Name))
	if err != nil {
		return p, err
	}
	// Neither QEMU nor swtpm flushes all that it writes.
	dir := filepath.Dir(file)
	if err := errors.Join(flush(file), flush(dir), flush(filepath.Dir(dir))); err != nil {
		return p, err
	}
	p.ID, err = fileid.Of(p.Path)
	return p, err
}

// readSettled reads a local part at a moment when nothing writes to it.
func readSettled(ctx context.Context, p part) (part, error) {
	path, err := resolve(p.Path)
	if err != nil {
		return p, err
	}
	for reads := 1; ; reads++ {
		got, before, err := read(p, path)
		if err != nil {
			return p, err
		}
		settled := got.Dir != nil // swtpm replaces the file in one step.
		invalid := got.validate()
		if !settled || invalid != nil {
			// Pause if the file was just written. The last third of the attempts skips that pause for valid content:
			// two equal reads still show a state that the file really had, like the one a power failure would leave.
			if (reads < maxReads*2/3 && time.Since(time.Unix(0, before.changed)) < minFileIdle) || (reads > 1 && invalid != nil) {
				if !sleep.For(ctx, minFileIdle) {
					return p, ctx.Err()
				}
			}
			again, after, err := read(p, path)
			if err != nil {
				return p, err
			}
			settled = before == after && bytes.Equal(got.content, again.content)
		}
		switch {
		case settled && (invalid == nil || reads > 1):
			return got, invalid
		case reads == maxReads:
			return p, errors.New("the guest keeps writing to it")
		}
	}
}

// read reads a local part once, at its resolved path.
func read(p part, path string) (part, fileStamp, error) {
	info, err := os.Stat(path)
	if err != nil {
		return p, fileStamp{}, err
	}
	names := []string{""}
	if p.Kind == kindTPM && info.IsDir() {
		p.Dir, names = new(ownerOf(info)), permanentFiles()
	}
	var f *os.File
	for _, p.Name = range names {
		if f, err = open(filepath.Join(path, p.Name)); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if err != nil {
		return p, fileStamp{}, err
	}
	defer func() { _ = f.Close() }()
	if info, err = f.Stat(); err != nil {
		return p, fileStamp{}, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxContent {
		return p, fileStamp{}, fmt.Errorf("it is not a regular file of at most %d MiB", maxContent>>20)
	}
	p.content = make([]byte, info.Size())
	if p.Size, err = f.ReadAt(p.content, 0); errors.Is(err, io.EOF) {
		err = nil // It was truncated just now, which validation finds.
	}
	p.content, p.File = p.content[:p.Size], ownerOf(info)
	return p, stampOf(info), err
}

// open follows no link and does not wait for a pipe: the directories belong to the users
// that QEMU and swtpm run as.
func open(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
}

func flush(path string) error {
	f, err := open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func ownerOf(info fs.FileInfo) owner {
	o := owner{Mode: info.Mode().Perm()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		if u, err := user.LookupId(strconv.FormatUint(uint64(st.Uid), 10)); err == nil {
			o.User = u.Username
		}
		if g, err := user.LookupGroupId(strconv.FormatUint(uint64(st.Gid), 10)); err == nil {
			o.Group = g.Name
		}
	}
	return o
}
