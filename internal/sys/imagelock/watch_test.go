package imagelock

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("changing owners needs root")
	}
}

// processWith starts a process that has some files open until the test ends, and returns its ID.
func processWith(t *testing.T, open []*os.File) int {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sleep", "infinity")
	cmd.ExtraFiles = open
	must.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return cmd.Process.Pid
}

func TestWatchGivesBackOnlyOpenFilesThatWereTaken(t *testing.T) {
	needRoot(t)
	for name, tt := range map[string]struct {
		labelled, seen, closed bool
		changedTo, want        int
	}{
		"seen with its owner":       {seen: true, want: qemuUser},
		"taken before the watch":    {labelled: true, want: qemuUser},
		"has always been root's":    {},
		"detached from its VM":      {labelled: true, seen: true, closed: true},
		"given to some other owner": {labelled: true, seen: true, changedTo: 1000, want: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			img, _ := sharedImage(t)
			open := []*os.File{img.File}
			if tt.closed {
				open = nil
			}
			file := Watched{Path: img.Name(), Mount: filepath.Dir(img.Name()), PID: processWith(t, open)}
			if tt.labelled {
				file.UID = qemuUser
				file.GID = qemuUser
			}
			var m mountWatch
			if tt.seen {
				m = m.check("", []Watched{file})
			}
			must.NoError(t, img.Chown(tt.changedTo, tt.changedTo))
			m = m.check("", []Watched{file})
			got, err := readOwner(file.Path)
			if err != nil || got != (ownerID{tt.want, tt.want}) || (len(m.taken) == 1) != (tt.want == qemuUser) {
				t.Errorf("the owner is %v (%v), and the result %+v; want %d", got, err, m.taken, tt.want)
			}
			if m = m.check("", []Watched{file}); len(m.taken) > 0 {
				t.Errorf("the next check reports %+v", m.taken)
			}
		})
	}
}

func TestWatchFollowsNoLinkOutOfItsMount(t *testing.T) {
	needRoot(t)
	local, _ := sharedImage(t)
	must.NoError(t, local.Chown(0, 0))
	link := filepath.Join(t.TempDir(), "db.img")
	must.NoError(t, os.Symlink(local.Name(), link))
	const otherFileSystem = "/proc"
	m := mountWatch{}.check("", []Watched{{Path: link, Mount: otherFileSystem, PID: os.Getpid(), UID: qemuUser, GID: qemuUser}})
	if got, err := readOwner(local.Name()); err != nil || got != (ownerID{}) || len(m.taken) > 0 {
		t.Errorf("the owner is %v (%v), and the result %+v", got, err, m.taken)
	}
}

func TestWatchKeepsOneChildWhileItHasFiles(t *testing.T) {
	needRoot(t)
	img, children := sharedImage(t)
	watch := children.NewWatch()
	defer watch.Close()
	files := []Watched{{Path: img.Name(), Mount: filepath.Dir(img.Name()), PID: os.Getpid(), UID: qemuUser, GID: qemuUser}}
	for range 3 {
		must.NoError(t, img.Chown(0, 0))
		var taken []Taken
		for len(taken) == 0 { // A slow check delivers its result with a later one.
			var err error
			taken, err = watch.Check(t.Context(), files)
			must.NoError(t, err)
		}
		if taken[0] != (Taken{Watched: files[0]}) || len(children.slots) != 1 {
			t.Fatalf("Check() = %+v, with %d children", taken, len(children.slots))
		}
	}
	if _, err := watch.Check(t.Context(), nil); err != nil || watch.child != nil {
		t.Errorf("without files, the child is %v: %v", watch.child, err)
	}
}

func TestUnsquashedNeedsAnImageThatDependsOnItsOwner(t *testing.T) {
	needRoot(t)
	img, children := sharedImage(t)
	must.NoError(t, img.Chmod(0o600))
	images := []string{img.Name() + ".missing", img.Name()}
	if got, err := children.Unsquashed(t.Context(), "h1", images); got != img.Name() || err != nil {
		t.Errorf("Unsquashed() = %q, %v", got, err)
	}
	if left, _ := os.ReadDir(filepath.Dir(img.Name())); len(left) != 1 {
		t.Errorf("the directory has %v", left)
	}
	must.NoError(t, img.Chmod(0o666))
	if _, err := children.Unsquashed(t.Context(), "h1", images); !errors.Is(err, ErrNothingAtRisk) {
		t.Errorf("for an image that all may write, Unsquashed() = %v", err)
	}
}
