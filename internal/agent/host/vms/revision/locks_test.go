package revision

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// open has a real QEMU open an image for writing, until the test ends.
func (p *pool) open(name string) {
	cmd := exec.Command("qemu-io", "-f", formatOf(name), filepath.Join(p.dir, name))
	input, inErr := cmd.StdinPipe()
	output, outErr := cmd.StdoutPipe()
	must.NoError(p.t, errors.Join(inErr, outErr, cmd.Start()))
	p.t.Cleanup(func() {
		_ = input.Close()
		_ = cmd.Wait() // It has served its purpose.
	})
	_, err := io.WriteString(input, "length\n")
	must.NoError(p.t, err)
	_, err = bufio.NewReader(output).ReadString('\n')
	must.NoError(p.t, err)
}

func (p *pool) paths(names string) (paths []string) {
	for name := range strings.FieldsSeq(names) {
		paths = append(paths, filepath.Join(p.dir, name))
	}
	return paths
}

func TestMissingWriteLockShowsASwitch(t *testing.T) {
	for name, tt := range map[string]struct{ open, recorded, unlocked string }{
		"no switch":                {"a.img b.img", "a.img b.img", ""},
		"storage without locks":    {"", "a.img b.img", ""},
		"a copy beside another VM": {"copy.img b.img", "a.img b.img", "a.img"},
		"a snapshot":               {"a.1", "a.img", "a.img"},
		"a missing image":          {"b.img", "gone.img b.img", ""},
	} {
		t.Run(name, func(t *testing.T) {
			p, h := newPool(t, "a.img", "b.img", "copy.img", "a.1>a.img")
			for image := range strings.FieldsSeq(tt.open) {
				p.open(image)
			}
			if found := h.TestLocks(t.Context(), p.paths(tt.recorded)); !slices.Equal(found.Unlocked, p.paths(tt.unlocked)) {
				t.Errorf("found %+v, want %q unlocked", found, tt.unlocked)
			}
		})
	}
}

// expiringLocks is storage whose locks end after the first test.
type expiringLocks struct {
	Images
	tested atomic.Bool
}

func (e *expiringLocks) ReadImageUsage(context.Context, string) (imagelock.Usage, error) {
	locked := !e.tested.Swap(true)
	return imagelock.Usage{Mount: "nfs", Written: locked, Read: locked}, nil
}

func TestLocksThatExpireDuringTheTestShowNothing(t *testing.T) {
	h := Host{Images: &expiringLocks{}}
	if found := h.TestLocks(t.Context(), []string{"/srv/a", "/srv/b"}); len(found.Unlocked) > 0 {
		t.Errorf("found %+v", found)
	}
}

// untestable is storage on which each test of locks ends with an error.
type untestable struct {
	Images
	err error
}

func (u untestable) ReadImageUsage(context.Context, string) (imagelock.Usage, error) {
	return imagelock.Usage{}, u.err
}

func TestLockTestSaysWhyItIsIncomplete(t *testing.T) {
	for err, want := range map[error]peer.ImageLocks{
		os.ErrPermission:         {},
		os.ErrNotExist:           {Failed: true},
		context.DeadlineExceeded: {TimedOut: true},
	} {
		h := Host{Images: untestable{err: err}, Log: slog.New(slog.DiscardHandler)}
		if found := h.TestLocks(t.Context(), []string{"/srv/a"}); found.Failed != want.Failed || found.TimedOut != want.TimedOut {
			t.Errorf("%v: found %+v", err, found)
		}
	}
}

func TestSignsOfASwitchRefuseTheOldImageOnly(t *testing.T) {
	p, h := newPool(t, "a.img", "copy.img")
	p.source.Mirrors = []libvirt.Mirror{{Target: "vda", To: libvirt.FileLayer(p.dir+"/copy.img", "raw")}}
	q := p.record(h, "a.img", "a.img")
	for name, signs := range map[string]peer.SwitchSigns{
		"a running copy": {Copies: q.Facts.Source.Copies},
		"a missing lock": {Unlocked: p.paths("a.img")},
	} {
		check := func(disk string) error {
			_, err := h.CheckDisks(t.Context(), haven.Order{VM: vmID, Name: "db"}, p.xml(1, disk), peer.DiskCheck{Signs: signs}, foreignImages())
			return err
		}
		if err := check("a.img"); !errors.Is(err, vmrestart.ErrSuperseded) {
			t.Errorf("%s: the start from the old image: %v", name, err)
		}
		if err := check("copy.img"); err != nil {
			t.Errorf("%s: the start from the copy: %v", name, err)
		}
		last := peer.LastRun{Disks: p.sum("a.img"), Signs: signs}
		if h.CheckHandStart(t.Context(), q.XML, last, "virsh start db", foreignImages()) == nil {
			t.Errorf("%s: a start by hand from the old image is allowed", name)
		}
	}
	q.WantDiskSum = p.sum("copy.img")
	a, err := h.Revise(t.Context(), q)
	must.NoError(t, err)
	if advised, _ := os.ReadFile(a.SavedPath); diskSum(advised) != q.WantDiskSum || diskSum(a.XML) != p.sum("a.img") {
		t.Errorf("after a pivot in a heartbeat, the definition is %s and the advised one %s", a.XML, advised)
	}
}
