package libvirt

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// giveSnapshots gives the first VM these snapshots, none of them current.
func giveSnapshots(f *libvirttest.Fake, names ...string) {
	list := libvirttest.Put32(nil, uint32(len(names)))
	for _, name := range names {
		list = libvirttest.PutDomain(libvirttest.PutString(list, name), libvirttest.ShutOff(1))
	}
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.More = map[uint32]func([]byte) []byte{
		libvirttest.ProcSnapshots:   func([]byte) []byte { return libvirttest.Put32(list, uint32(len(names))) },
		libvirttest.ProcSnapshotXML: func([]byte) []byte { return libvirttest.PutString(nil, "<domainsnapshot/>") },
		libvirttest.ProcIsCurrent:   func([]byte) []byte { return libvirttest.Put32(nil, 0) },
	}
}

// P7: the first copy stays complete, however often SetAside fails and whatever libvirt has left by then.
func TestRepeatedSetAsideKeepsTheFirstCopy(t *testing.T) {
	f, dir := libvirttest.NewFake(t, libvirttest.ShutOff(1)), t.TempDir()
	c := newClient(t, f)
	setAside := func(want error) []string {
		t.Helper()
		if err := c.SetAside(t.Context(), libvirttest.VMNumber(1), dir); !errors.Is(err, want) {
			t.Fatalf("SetAside() = %v, want %v", err, want)
		}
		files, _ := filepath.Glob(filepath.Join(dir, "*.snapshots", "*"))
		return files
	}
	giveSnapshots(f, "b", "../../a")
	f.Fail(libvirttest.ProcUndefine, lv.ErrInternalError, "broke off")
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
	giveSnapshots(f, "b")
	f.Mu.Lock()
	clear(f.Errors)
	f.Mu.Unlock()
	if all := setAside(nil); len(all) != 3 {
		t.Errorf("kept %v, want both sets", all)
	}
	for _, p := range first {
		if info, err := os.Stat(p); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s is gone, or can be read by others: %v", p, err)
		}
	}
	if got := lv.DomainUndefineFlagsValues(f.Flags[libvirttest.ProcUndefine]); got != lv.DomainUndefineKeepNvram|lv.DomainUndefineSnapshotsMetadata {
		t.Errorf("undefined with flags %d, want to drop only what was kept", got)
	}
}

func TestSetAsideLosesNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		fails        uint32
		dir, saveDir string
		changes      bool
	}{
		"snapshots not listed":    {fails: libvirttest.ProcSnapshots},
		"snapshot not read":       {fails: libvirttest.ProcSnapshotXML},
		"current one not known":   {fails: libvirttest.ProcIsCurrent},
		"checkpoints not listed":  {fails: libvirttest.ProcCheckpoints},
		"snapshot made meanwhile": {changes: true},
		"nowhere to write":        {dir: os.DevNull},
		"saved image not seen":    {saveDir: os.DevNull},
	} {
		t.Run(name, func(t *testing.T) {
			d := libvirttest.ShutOff(1)
			d.Autostart = true
			f := libvirttest.NewFake(t, d)
			if tc.changes {
				f.Hooks[libvirttest.ProcIsCurrent] = func() { giveSnapshots(f, "a", "b") }
			}
			giveSnapshots(f, "a")
			f.Fail(tc.fails, lv.ErrInternalError, "no")
			c := newClient(t, f)
			c.opts.SaveDir = cmp.Or(tc.saveDir, c.opts.SaveDir)
			err := c.SetAside(t.Context(), libvirttest.VMNumber(1), cmp.Or(tc.dir, t.TempDir()))
			if n := f.Count(libvirttest.ProcUndefine); !errors.Is(err, ErrKept) || n != 0 || d.Autostart {
				t.Errorf("SetAside() = %v, undefined %d times, autostart %v", err, n, d.Autostart)
			}
		})
	}
}
