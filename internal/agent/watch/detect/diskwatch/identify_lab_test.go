//go:build lab

package diskwatch

import (
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/test/lab/labfs"
)

// Two mounts of one export show the same file. When one hangs, its callers fail and the other still answers (P8).
func TestLabFileHasOneIdentityAcrossMounts(t *testing.T) {
	export := t.TempDir()
	if err := errors.Join(appendTo(export+"/disk"), os.WriteFile(export+"/copy", []byte("journal"), 0o644)); err != nil {
		t.Fatal(err)
	}
	hanging, control := mount(t, labfs.Options{Export: export})
	healthy, _ := mount(t, labfs.Options{Export: export})
	r := newReader(t, 3*time.Second)
	identify := func(path string) string {
		t.Helper()
		id, err := r.Identify(t.Context(), path)
		if err != nil {
			t.Error(err)
		}
		return id
	}
	disk := identify(hanging + "/disk")
	if !fileid.Shared(disk) || !fileid.Same(disk, identify(healthy+"/disk")) || fileid.Same(disk, identify(healthy+"/copy")) {
		t.Errorf("identity %q does not tell the disk from its copy", disk)
	}

	if err := control.Set(t.Context(), labfs.Hang); err != nil {
		t.Fatal(err)
	}
	var callers sync.WaitGroup
	for range 20 {
		callers.Go(func() {
			if _, err := r.Identify(t.Context(), hanging+"/disk"); !errors.Is(err, storagebeat.ErrTimeout) && !errors.Is(err, storagebeat.ErrStuck) {
				t.Errorf("on the hung mount: %v", err)
			}
		})
	}
	identify(healthy + "/disk")
	callers.Wait()
	identify(healthy + "/disk")
	if err := control.Set(t.Context(), labfs.OK); err != nil {
		t.Fatal(err)
	}
}

// The timeout is a setting that can change while the agent runs.
func TestLabReaderFollowsTheTimeout(t *testing.T) {
	for name, op := range map[string]func(*Reader, string) error{
		"identify": func(r *Reader, path string) error { _, err := r.Identify(t.Context(), path); return err },
		"read":     func(r *Reader, path string) error { return r.Read(t.Context(), []string{path})[0] },
	} {
		export := t.TempDir()
		dir, control := mount(t, labfs.Options{Export: export})
		if err := errors.Join(appendTo(export+"/disk"), control.Set(t.Context(), labfs.Slow(100*time.Millisecond))); err != nil {
			t.Fatal(err)
		}
		r := newReader(t, 20*time.Second)
		if err := op(r, dir+"/disk"); err != nil {
			t.Errorf("%s with a long timeout: %v", name, err)
		}
		r.timeout = func() time.Duration { return 50 * time.Millisecond }
		if err := op(r, dir+"/disk"); !errors.Is(err, storagebeat.ErrTimeout) {
			t.Errorf("%s with a short timeout: %v", name, err)
		}
	}
}
