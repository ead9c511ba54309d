package libvirt

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	lv "github.com/digitalocean/go-libvirt"
)

// snapshots gives the first VM these snapshots, none of them current.
func (f *fakeLibvirtd) snapshots(names ...string) {
	list := put32(nil, uint32(len(names)))
	for _, name := range names {
		list = putDomain(putString(list, name), shutOff(1))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.more = map[uint32]func([]byte) []byte{
		procSnapshots:   func([]byte) []byte { return put32(list, uint32(len(names))) },
		procSnapshotXML: func([]byte) []byte { return putString(nil, "<domainsnapshot/>") },
		procIsCurrent:   func([]byte) []byte { return put32(nil, 0) },
	}
}

// P7: the first copy stays complete, however often SetAside fails and whatever libvirt has left by then.
func TestRepeatedSetAsideKeepsTheFirstCopy(t *testing.T) {
	f, dir := newFake(t, shutOff(1)), t.TempDir()
	c := newClient(t, f)
	setAside := func(want error) []string {
		t.Helper()
		if err := c.SetAside(t.Context(), vmNumber(1), dir); !errors.Is(err, want) {
			t.Fatalf("SetAside() = %v, want %v", err, want)
		}
		files, _ := filepath.Glob(filepath.Join(dir, "*.snapshots", "*"))
		return files
	}
	f.snapshots("b", "../../a")
	f.fail(procUndefine, lv.ErrInternalError, "broke off")
	first := setAside(ErrKept)
	if len(first) != 2 {
		t.Fatalf("kept %v", first)
	}
	if err := os.Remove(first[0]); err != nil {
		t.Fatal(err)
	}
	if again := setAside(ErrKept); !slices.Equal(again, first) {
		t.Errorf("kept %v, then %v", first, again)
	}
	f.snapshots("b")
	f.mu.Lock()
	clear(f.errors)
	f.mu.Unlock()
	if all := setAside(nil); len(all) != 3 {
		t.Errorf("kept %v, want both sets", all)
	}
	for _, p := range first {
		if info, err := os.Stat(p); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s is gone, or can be read by others: %v", p, err)
		}
	}
	if got := lv.DomainUndefineFlagsValues(f.flags[procUndefine]); got != lv.DomainUndefineKeepNvram|lv.DomainUndefineSnapshotsMetadata {
		t.Errorf("undefined with flags %d, want to drop only what was kept", got)
	}
}

func TestSetAsideLosesNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		fails        uint32
		dir, saveDir string
		changes      bool
	}{
		"snapshots not listed":    {fails: procSnapshots},
		"snapshot not read":       {fails: procSnapshotXML},
		"current one not known":   {fails: procIsCurrent},
		"checkpoints not listed":  {fails: procCheckpoints},
		"snapshot made meanwhile": {changes: true},
		"nowhere to write":        {dir: os.DevNull},
		"saved image not seen":    {saveDir: os.DevNull},
	} {
		t.Run(name, func(t *testing.T) {
			d := shutOff(1)
			d.autostart = true
			f := newFake(t, d)
			if tc.changes {
				f.hooks[procIsCurrent] = func() { f.snapshots("a", "b") }
			}
			f.snapshots("a")
			f.fail(tc.fails, lv.ErrInternalError, "no")
			c := newClient(t, f)
			c.opts.SaveDir = cmp.Or(tc.saveDir, c.opts.SaveDir)
			err := c.SetAside(t.Context(), vmNumber(1), cmp.Or(tc.dir, t.TempDir()))
			if n := f.count(procUndefine); !errors.Is(err, ErrKept) || n != 0 || d.autostart {
				t.Errorf("SetAside() = %v, undefined %d times, autostart %v", err, n, d.autostart)
			}
		})
	}
}
