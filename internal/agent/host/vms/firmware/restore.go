package firmware

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/haven-ha/haven/internal/sys/atomicfile"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

const (
	// asideSuffix ends the name under which the last replaced state is kept.
	asideSuffix = ".haven-replaced"
	tempSuffix  = ".haven-new"
)

// Restore puts the state in place before the VM starts on this host. Each part is replaced
// atomically and flushed. After a failure the VM must not start; Restore can be repeated.
// For a part on shared storage it verifies that this host sees the same file.
//
// KeepLocal says that this host made the copy, so its own files are at least as new. Then
// only missing and damaged parts are restored.
//
// SELinux labels are left to libvirt, which sets them at each start.
func (s *Store) Restore(ctx context.Context, state State, keepLocal bool) error {
	var local []part
	for _, p := range state.parts() {
		external, err := s.isSharedOrDevice(p.Path)
		if err == nil && (external || p.Shared) {
			err = s.verify(ctx, p)
		} else {
			local = append(local, p)
		}
		if err != nil {
			return p.wrapError(err)
		}
	}
	for _, p := range local {
		if err := restore(ctx, p, keepLocal); err != nil {
			return p.wrapError(err)
		}
	}
	return nil
}

func (s *Store) verify(ctx context.Context, p part) error {
	id, err := s.identify(ctx, p)
	switch {
	case err == nil && fileid.Same(p.ID, id):
		return nil
	case !p.Shared:
		return errors.New("the path is on shared storage here, but was local on the VM's last host; mount the same storage on all hosts")
	case err != nil:
		return fmt.Errorf("not found on shared storage: %w", err)
	}
	return errors.New("this host has a different file there than the VM's last host; mount the same storage on all hosts")
}

func restore(ctx context.Context, p part, keepLocal bool) error {
	path, err := resolve(p.Path)
	if err != nil {
		return err
	}
	old, err := readSettled(ctx, part{Kind: p.Kind, Path: p.Path})
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errDamaged) {
		return err
	}
	if err == nil && keepLocal {
		return nil
	}
	same := err == nil && old.Name == p.Name && bytes.Equal(old.content, p.content)
	if inUse(path) {
		if same {
			return nil
		}
		return ErrInUse
	}
	if err := makeParents(filepath.Dir(path)); err != nil {
		return err
	}
	if p.Dir != nil {
		if err == nil && !same { // Keep the old file, which may be the last copy of the VM's real TPM state.
			if err := linkBackup(filepath.Join(path, old.Name), path+".permall"); err != nil {
				return err
			}
		}
		return restoreDir(path, p)
	}
	if same {
		return nil
	}
	if errors.Is(err, errDamaged) && !replaceable(path, old, p) {
		return errors.New("a file of another kind is there; move it away")
	}
	// The old file may belong to another VM of the same name.
	if err := linkBackup(path, path); err != nil {
		return err
	}
	return replace(path, p)
}

// linkBackup gives a file that is about to be replaced a second name, name plus asideSuffix.
func linkBackup(path, name string) error {
	if err := os.Remove(name + asideSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Ignore EXDEV: if a TPM directory is a mount point, no hard link can be made outside it.
	if err := os.Link(path, name+asideSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EXDEV) {
		return err
	}
	return nil
}

// replaceable reports whether an invalid file is probably damaged state, and not
// something else.
func replaceable(path string, old, p part) bool {
	return old.Size == 0 || old.Size == p.Size || filepath.Base(filepath.Dir(path)) == "nvram" ||
		bytes.HasPrefix(old.content, p.content[:min(len(p.content), 44)])
}

func restoreDir(dir string, p part) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	entries, err := tpmEntries(dir)
	if err != nil {
		return err
	}
	for _, name := range entries {
		if name != p.Name && name != tpmLock {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	f, err := open(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(p.Dir.apply(f), f.Close(), flush(filepath.Dir(dir))); err != nil {
		return err
	}
	return replace(filepath.Join(dir, p.Name), p)
}

const tpmLock = ".lock"

// tpmEntries lists swtpm's files in a directory.
func tpmEntries(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	var names []string
	for _, e := range entries {
		name := strings.TrimPrefix(e.Name(), "TMP")
		if name = strings.TrimPrefix(strings.TrimPrefix(name, "tpm"), "2"); strings.HasPrefix(name, "-00.") || e.Name() == tpmLock {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// replace writes a part's content to path in one step.
func replace(path string, p part) error {
	opts := atomicfile.Options{TempSuffix: tempSuffix, Prepare: p.File.apply, Sync: atomicfile.SyncContent}
	if err := atomicfile.WriteWith(path, p.content, opts); err != nil {
		return err
	}
	return flush(filepath.Dir(path))
}

// makeParents creates directories as libvirt does: QEMU and swtpm run as other users and
// must be able to pass through them, whatever this process's umask is.
func makeParents(dir string) error {
	const mode = 0o711
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeParents(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(os.Chmod(dir, mode), flush(filepath.Dir(dir)))
}

// apply sets owner and mode. A name that this host lacks is skipped: libvirt hands the
// files to its own users at the start, unless dynamic ownership is off.
func (o owner) apply(f *os.File) error {
	uid, gid := -1, -1
	if u, err := user.Lookup(o.User); err == nil {
		uid, _ = strconv.Atoi(u.Uid)
	}
	if g, err := user.LookupGroup(o.Group); err == nil {
		gid, _ = strconv.Atoi(g.Gid)
	}
	return errors.Join(f.Chown(uid, gid), f.Chmod(o.Mode.Perm()))
}

// inUse reports whether QEMU locks the file at path, or swtpm the directory.
func inUse(path string) bool {
	for _, name := range []string{filepath.Join(path, tpmLock), path} {
		f, err := open(name)
		if err != nil {
			continue
		}
		lock := syscall.Flock_t{Type: syscall.F_WRLCK}
		err = syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock)
		_ = f.Close()
		if err == nil && lock.Type != syscall.F_UNLCK {
			return true
		}
	}
	return false
}

// Reset moves this host's local files out of the way, so that libvirt creates blank state
// at the next start. They stay beside their old names, ending in ".haven-replaced". Parts
// on shared storage are left alone, because they are not outdated.
func (s *Store) Reset(_ context.Context, l Location) error {
	for _, p := range l.parts() {
		external, err := s.isSharedOrDevice(p.Path)
		if err == nil && !external {
			err = reset(p)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return p.wrapError(err)
		}
	}
	return nil
}

func reset(p part) error {
	path, err := resolve(p.Path)
	if err != nil {
		return err
	}
	old, _, err := read(p, path)
	if err != nil {
		return err
	}
	if inUse(path) {
		return ErrInUse
	}
	if old.Dir != nil {
		// libvirt sets up a new TPM only where the directory is missing.
		names, err := tpmEntries(path)
		if all, _ := os.ReadDir(path); err != nil || len(all) != len(names) {
			return errors.Join(err, errors.New("the directory holds other files as well; move them away"))
		}
		if err := os.RemoveAll(path + asideSuffix); err != nil {
			return err
		}
	}
	if err := os.Rename(path, path+asideSuffix); err != nil {
		return err
	}
	return flush(filepath.Dir(path))
}
