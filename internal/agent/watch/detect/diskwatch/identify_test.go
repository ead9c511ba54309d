package diskwatch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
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

func TestWaitingCallersAreAnsweredInOneTurn(t *testing.T) {
	r, dir := newReader(t, time.Minute), t.TempDir()
	q := &r.queues[r.lane(dir)]
	var waiting []*question
	for i := range maxQuestions + 9 {
		path := filepath.Join(dir, fmt.Sprint(i))
		must.NoError(t, os.WriteFile(path, nil, 0o600))
		waiting = append(waiting, &question{Topic: storagebeat.TopicChain, Path: path, Format: "raw"})
		q.add(waiting[i])
	}
	if _, err := r.ReadImageUsage(t.Context(), filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the caller's own question: %v", err)
	}
	if len(q.unasked) != 10 {
		t.Errorf("%d questions are left for later turns, want 10", len(q.unasked))
	}
	for _, w := range waiting {
		if a := w.answer.Load(); a != nil && (a.Err() != nil || a.Chain.Path != w.Path) {
			t.Errorf("the answer about %s is %+v", w.Path, a)
		}
	}
}

func TestChildFindsAFileWhoseNameIsNotText(t *testing.T) {
	r, dir := newReader(t, time.Minute), t.TempDir()
	must.NoError(t, os.WriteFile(dir+"/\xff", make([]byte, 512), 0o600))
	names, err := r.ListImages(t.Context(), dir)
	must.NoError(t, err)
	found, err := r.ExamineImages(t.Context(), imagechain.Batch{Dir: dir, Files: []imagechain.Known{{Name: names[0]}}})
	must.NoError(t, err)
	if f := found.Files[0]; f.Version.Size != 512 || f.Header == nil || f.Header.Qcow2 {
		t.Errorf("found %+v", f)
	}
}
