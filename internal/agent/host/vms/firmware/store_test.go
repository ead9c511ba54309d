package firmware

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const vm haven.VMID = "5b1d0c1e-0000-4000-8000-000000000004"

func write(t testing.TB, path string, data []byte) {
	t.Helper()
	must.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.NoError(t, os.WriteFile(path, data, 0o640))
}

func wantContent(t *testing.T, path string, want []byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has other content than expected: %v", path, err)
	}
}

// volume makes a variable store whose body repeats a text.
func volume(size int, text string) []byte {
	v := bytes.Repeat([]byte(text), size)[:size]
	clear(v[:100])
	le := binary.LittleEndian
	le.PutUint64(v[32:], uint64(size))
	copy(v[40:], "_FVH")
	le.PutUint16(v[48:], 72)
	var sum uint16
	for i := 0; i < 72; i += 2 {
		sum -= le.Uint16(v[i:])
	}
	le.PutUint16(v[50:], sum)
	le.PutUint32(v[72+16:], uint32(size/2))
	copy(v[72+20:], "\x5a\xfe")
	return v
}

func variables(text string) []byte { return volume(128<<10, text) }

func blob(text string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{2, 1, 0, 10, 0, 0}, uint32(10+len(text))), text...)
}

func permall(l Location) string { return filepath.Join(l.TPMDir, "tpm2-00.permall") }

func writeState(t testing.TB, l Location, text string) {
	t.Helper()
	write(t, l.NVRAM, variables(text))
	write(t, permall(l), blob(text))
}

func newLocation(t testing.TB) (root string, l Location) {
	root = t.TempDir()
	return root, Location{NVRAM: root + "/qemu/nvram/vm_VARS.fd", TPMDir: root + "/swtpm/" + string(vm) + "/tpm2"}
}

func capture(t testing.TB, s *Store, l Location) State {
	t.Helper()
	state, err := s.Capture(t.Context(), l)
	must.NoError(t, err)
	return state
}

// sealAndOpen returns the state as another host gets it.
func sealAndOpen(t testing.TB, state State) State {
	t.Helper()
	sealed, err := testKeys("a").Seal(vm, state)
	must.NoError(t, err)
	state, err = testKeys("a").Open(vm, sealed.Data)
	must.NoError(t, err)
	return state
}

func TestRestoreOnEmptyHostKeepsModesAndOwners(t *testing.T) {
	root, l := newLocation(t)
	s := &Store{}
	writeState(t, l, "one")
	must.NoError(t, os.Chmod(permall(l), 0o640))
	uid := os.Getuid()
	if uid == 0 {
		uid = 1 // daemon or bin
		must.NoError(t, errors.Join(os.Chown(l.TPMDir, uid, -1), os.Chown(permall(l), uid, -1)))
	}
	state := sealAndOpen(t, capture(t, s, l))
	must.NoError(t, os.RemoveAll(root))
	if s.Present(t.Context(), l) {
		t.Error("removed state is present")
	}
	defer syscall.Umask(syscall.Umask(0o077)) // as the agent's unit sets it
	must.NoError(t, s.Restore(t.Context(), state, false))
	wantContent(t, l.NVRAM, variables("one"))
	wantContent(t, permall(l), blob("one"))
	for path, want := range map[string][2]int{filepath.Dir(l.TPMDir): {0o711, os.Getuid()}, l.TPMDir: {0o700, uid}, permall(l): {0o640, uid}} {
		var st syscall.Stat_t
		must.NoError(t, syscall.Stat(path, &st))
		if got := [2]int{int(st.Mode & 0o777), int(st.Uid)}; got != want {
			t.Errorf("%s has mode and owner %o, want %o", path, got, want)
		}
	}
	if !s.Present(t.Context(), l) || state.Location() != l || state.Needs() != nil {
		t.Errorf("restored state is absent, or has location %v and needs %v", state.Location(), state.Needs())
	}
}

func TestRestoreKeepsLocalFilesOrMovesThemAside(t *testing.T) {
	_, l := newLocation(t)
	s := &Store{}
	writeState(t, l, "copy")
	state := capture(t, s, l)

	writeState(t, l, "local")
	must.NoError(t, s.Restore(t.Context(), state, true))
	wantContent(t, l.NVRAM, variables("local"))
	wantContent(t, permall(l), blob("local"))

	write(t, permall(l), blob("local")[:12])
	must.NoError(t, s.Restore(t.Context(), state, true))
	wantContent(t, l.NVRAM, variables("local"))
	wantContent(t, permall(l), blob("copy"))

	writeState(t, l, "local")
	for _, stale := range []string{"tpm2-00.volatilestate", "tpm-00.savestate", "tpm-00.permall", "TMP2-00.permall"} {
		write(t, filepath.Join(l.TPMDir, stale), blob("stale"))
	}
	for range 2 { // A second attempt must not lose what the first one set aside.
		must.NoError(t, s.Restore(t.Context(), state, false))
	}
	wantContent(t, l.NVRAM, variables("copy"))
	wantContent(t, l.NVRAM+asideSuffix, variables("local"))
	wantContent(t, l.TPMDir+".permall"+asideSuffix, blob("local"))
	wantContent(t, permall(l), blob("copy"))
	if left, _ := os.ReadDir(l.TPMDir); len(left) != 1 {
		t.Errorf("the TPM directory holds %v", left)
	}
}

func TestRestoreRefusesUnsafePaths(t *testing.T) {
	dir, s := t.TempDir(), &Store{}
	write(t, dir+"/notes", []byte("the operator's own"))
	write(t, dir+"/locked", variables("running"))
	f, err := os.OpenFile(dir+"/locked", os.O_RDWR, 0)
	must.NoError(t, err)
	defer f.Close()
	must.NoError(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 100, Len: 1})) // as QEMU
	must.NoError(t, os.Symlink(dir+"/unmounted/nvram", dir+"/dangling"))
	for path, want := range map[string]string{
		"relative":             "not absolute",
		dir:                    "not a regular file",
		dir + "/notes":         "another kind",
		dir + "/locked":        "in use",
		dir + "/dangling/vars": "is dangling",
	} {
		state := newState([]part{{Kind: kindNVRAM, Path: path, content: variables("copy"), Size: len(variables("copy"))}})
		if err := s.Restore(t.Context(), state, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
	wantContent(t, dir+"/notes", []byte("the operator's own"))
	wantContent(t, dir+"/locked", variables("running"))

	must.NoError(t, os.Symlink("/etc", dir+"/link"))
	for _, path := range []string{"/vars.fd", "/usr/share/OVMF/vars.fd", "/var/../etc/vars.fd", dir + "/link/new/vars.fd"} {
		if got, err := resolve(path); err == nil {
			t.Errorf("%s is accepted as %s", path, got)
		}
	}
}

func TestCaptureRejectsMissingOrDamagedState(t *testing.T) {
	badSum := variables("x")
	badSum[0]++
	for name, tc := range map[string]struct {
		damage func(Location) error
		want   error
	}{
		"no variables":    {func(l Location) error { return os.Remove(l.NVRAM) }, ErrNotYet},
		"empty directory": {func(l Location) error { return os.Remove(permall(l)) }, ErrNotYet},
		"short variables": {func(l Location) error { return os.Truncate(l.NVRAM, 4096) }, errDamaged},
		"wrong checksum":  {func(l Location) error { return os.WriteFile(l.NVRAM, badSum, 0) }, errDamaged},
		"erased flash":    {func(l Location) error { return os.WriteFile(l.NVRAM, bytes.Repeat([]byte{255}, 4096), 0) }, errDamaged},
		"short TPM":       {func(l Location) error { return os.Truncate(permall(l), 11) }, errDamaged},
		"linked TPM":      {func(l Location) error { return errors.Join(os.Remove(permall(l)), os.Symlink(l.NVRAM, permall(l))) }, syscall.ELOOP},
	} {
		t.Run(name, func(t *testing.T) {
			_, l := newLocation(t)
			writeState(t, l, "one")
			must.NoError(t, tc.damage(l))
			s := &Store{}
			if _, err := s.Capture(t.Context(), l); !errors.Is(err, tc.want) || s.Present(t.Context(), l) {
				t.Errorf("got %v, want %v and the state absent", err, tc.want)
			}
		})
	}
}

// A writer advances a counter at the file's beginning and then at its end. A torn read shows a newer end than
// beginning, which the file never had.
func TestCaptureDuringWritesIsNeverTorn(t *testing.T) {
	const size, head, tail = 1 << 20, 128, 1<<20 - 8
	l := Location{NVRAM: t.TempDir() + "/vars.fd"}
	write(t, l.NVRAM, volume(size, "\x00"))
	f, err := os.OpenFile(l.NVRAM, os.O_WRONLY, 0)
	must.NoError(t, err)
	defer f.Close()
	var writer sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for n := uint64(1); n <= 200_000 && ctx.Err() == nil; n++ {
			for _, at := range []int64{head, tail} {
				_, _ = f.WriteAt(binary.BigEndian.AppendUint64(nil, n), at)
			}
		}
	})
	check := func(state State) {
		c := state.parts()[0].content
		if first, last := binary.BigEndian.Uint64(c[head:]), binary.BigEndian.Uint64(c[tail:]); first-last > 1 {
			t.Errorf("torn copy: %d at the beginning and %d at the end", first, last)
		}
	}
	s := &Store{}
	if state, err := s.Capture(t.Context(), l); err == nil { // It may give up on this writer.
		check(state)
	}
	stop()
	writer.Wait()
	check(capture(t, s, l))
}

func TestStampChangesWithEveryWrite(t *testing.T) {
	_, l := newLocation(t)
	s := &Store{}
	last := s.Stamp(l)
	if s.Stamp(l) != last {
		t.Error("the stamp of missing files changes")
	}
	writeState(t, l, "one")
	for i := range 200 { // Many of these writes fall into one tick of the file system's clock.
		if i%2 == 0 {
			write(t, permall(l), blob("two"))
		} else {
			write(t, l.NVRAM, volume(512, "two"))
		}
		next := s.Stamp(l)
		if next == last {
			t.Fatalf("write %d was missed", i)
		}
		last = next
	}
	for next := s.Stamp(l); next != last; last, next = next, s.Stamp(l) { // It settles.
		sleep.For(t.Context(), minFileIdle)
	}
	capture(t, s, l)
	if s.Stamp(l) != last {
		t.Error("a capture changes the stamp")
	}
}

func BenchmarkStamp(b *testing.B) {
	_, l := newLocation(b)
	writeState(b, l, "one")
	s := &Store{}
	for b.Loop() {
		s.Stamp(l)
	}
}

func TestResetMovesStateAside(t *testing.T) {
	_, l := newLocation(t)
	s := &Store{}
	must.NoError(t, s.Reset(t.Context(), l))
	for _, text := range []string{"one", "two"} {
		writeState(t, l, text)
		must.NoError(t, s.Reset(t.Context(), l))
		for _, path := range []string{l.NVRAM, l.TPMDir} {
			if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s is still there: %v", path, err)
			}
		}
		wantContent(t, l.NVRAM+asideSuffix, variables(text))
		wantContent(t, permall(Location{TPMDir: l.TPMDir + asideSuffix}), blob(text))
	}
}

// inodes stands for an NFS mount: it maps the paths that exist to inode numbers.
type inodes map[string]int

func (n inodes) Identify(_ context.Context, path string) (string, error) {
	if n[path] == 0 {
		return "", fs.ErrNotExist
	}
	return fmt.Sprintf("f1:nfs4:%d:::", n[path]), nil
}

func TestSharedStateIsIdentifiedButNotCopied(t *testing.T) {
	root, l := newLocation(t)
	onNFS := func(files inodes) *Store {
		return &Store{Files: files, mounts: func() (fileid.Mounts, error) {
			return fileid.ParseMounts("9 1 0:50 / " + root + " rw - nfs4 nas:/vms rw\n"), nil
		}}
	}
	files := inodes{l.NVRAM: 1, l.TPMDir: 2}
	if _, err := onNFS(files).Capture(t.Context(), l); !errors.Is(err, ErrNotYet) {
		t.Errorf("empty TPM directory: %v", err)
	}
	files[permall(l)] = 3
	state := sealAndOpen(t, capture(t, onNFS(files), l))
	want := []haven.Need{{Kind: haven.NeedDisk, Name: l.NVRAM, Value: "f1:nfs4:1:::"}, {Kind: haven.NeedDisk, Name: l.TPMDir, Value: "f1:nfs4:2:::"}}
	if !slices.Equal(state.Needs(), want) {
		t.Errorf("needs %v, want %v", state.Needs(), want)
	}
	files[permall(l)] = 4 // swtpm replaces it at each write.
	must.NoError(t, onNFS(files).Restore(t.Context(), state, false))
	files[l.NVRAM] = 5
	if err := onNFS(files).Restore(t.Context(), state, false); err == nil || !strings.Contains(err.Error(), "different file") {
		t.Errorf("another file: %v", err)
	}
	if err := onNFS(nil).Restore(t.Context(), state, true); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}

	// The files under the mount are not read, written or moved.
	s := onNFS(files)
	before := s.Stamp(l)
	writeState(t, l, "copy")
	local := capture(t, &Store{}, l)
	for place, state := range map[string]State{haven.FirmwareLocal: local, haven.FirmwareShared: state} {
		want := []haven.Need{{Kind: haven.NeedFirmwarePlace, Name: l.NVRAM, Value: place}, {Kind: haven.NeedFirmwarePlace, Name: l.TPMDir, Value: place}}
		if !slices.Equal(state.Places(), want) {
			t.Errorf("places %v, want %v", state.Places(), want)
		}
	}
	writeState(t, l, "shared")
	if err := s.Restore(t.Context(), local, false); err == nil {
		t.Error("a local copy was accepted for a shared path")
	}
	must.NoError(t, s.Reset(t.Context(), l))
	wantContent(t, l.NVRAM, variables("shared"))
	if s.Stamp(l) != before {
		t.Error("Stamp looked at shared storage")
	}
}

// Files that the real tools write are valid, and truncated ones are not.
func TestRealFormatsAreValidUnlessTruncated(t *testing.T) {
	for name, command := range map[string]string{
		"qcow2":             "qemu-img convert -O qcow2 raw vars",
		"qcow2 as Fedora's": "qemu-img convert -O qcow2 -o cluster_size=4096 raw vars",
		"TPM 2.0":           "swtpm_setup --tpm2 --tpm-state tpm",
		"TPM 1.2":           "swtpm_setup --tpm-state tpm",
		"encrypted TPM":     "swtpm_setup --tpm2 --tpm-state tpm --pwdfile password",
		"single-file TPM":   "swtpm_setup --tpm2 --tpm-state file://single",
	} {
		t.Run(name, func(t *testing.T) {
			dir, args := t.TempDir(), strings.Fields(command)
			if _, err := exec.LookPath(args[0]); err != nil {
				t.Skipf("%s is not installed", args[0])
			}
			write(t, dir+"/raw", variables("one"))
			write(t, dir+"/password", []byte("secret"))
			must.NoError(t, os.Mkdir(dir+"/tpm", 0o700))
			cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
			cmd.Dir = dir
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			l := Location{TPMDir: dir + "/tpm"}
			if strings.HasPrefix(name, "qcow2") {
				l = Location{NVRAM: dir + "/vars"}
			} else if strings.HasPrefix(name, "single") {
				l.TPMDir = dir + "/single"
			}
			s := &Store{}
			state := sealAndOpen(t, capture(t, s, l))
			p := state.parts()[0]
			file := filepath.Join(p.Path, p.Name)
			must.NoError(t, os.Truncate(file, int64(p.Size/2)))
			if s.Present(t.Context(), l) {
				t.Error("half of the file is valid")
			}
			must.NoError(t, s.Restore(t.Context(), state, true))
			wantContent(t, file, p.content)
		})
	}
}
