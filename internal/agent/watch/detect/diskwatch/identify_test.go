package diskwatch

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
)

func TestIdentifyServesConcurrentCallers(t *testing.T) {
	r, dir := newReader(t, time.Minute), t.TempDir()
	want, err := fileid.Of(dir)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range 100 {
		wg.Go(func() {
			if got, err := r.Identify(t.Context(), dir); got != want || err != nil {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		})
	}
	wg.Wait()
	if _, err := r.Identify(t.Context(), filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
	if _, err := r.Identify(t.Context(), "relative"); err == nil {
		t.Error("a relative path was accepted")
	}
}
