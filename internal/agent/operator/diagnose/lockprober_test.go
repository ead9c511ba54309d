package diagnose

import (
	"context"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// TestLockChildProcess is the child of testProber, and no test of its own.
func TestLockChildProcess(t *testing.T) {
	if flag.Arg(0) != "lock-child" {
		t.Skip("runs only as a child process")
	}
	if err := LockChildMain(os.Stdin, os.Stdout); err != nil {
		t.Fatal(err)
	}
}

func testProber() *LockProber {
	return NewLockProber("/proc/self/exe", "-test.run=^TestLockChildProcess$", "lock-child")
}

func TestLockProbeSeesHeldLocksAndCleansUp(t *testing.T) {
	p, dir := testProber(), t.TempDir()
	left, others := filepath.Join(dir, lockProbePrefix+"h1@OLD"), filepath.Join(dir, lockProbePrefix+"h10@OLD")
	if err := errors.Join(os.WriteFile(left, nil, 0o600), os.WriteFile(others, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	try := func(file string, slot int, want doctor.LockOutcome) {
		t.Helper()
		var got peer.LockAnswer
		if err := p.run(t.Context(), "try", lockJob{Try: file, Slot: slot}, func(a peer.LockAnswer) { got = a }); err != nil || got.Outcome != want {
			t.Errorf("%s: %+v, %v; want %s", file, got, err, want)
		}
	}
	var file string
	err := p.run(t.Context(), "hold", lockJob{Hold: []string{dir + "/missing", dir}, Owner: "h1"}, func(a peer.LockAnswer) {
		file = a.File
		try(file, 0, doctor.LockSeen)
		try(file, lockTestPeers-1, doctor.LockSeen)
	})
	if err != nil {
		t.Fatal(err)
	}
	try(file, 0, doctor.LockNotShared)
	try(others, 0, doctor.LockIgnored)
	if files, _ := filepath.Glob(dir + "/*"); !slices.Equal(files, []string{others}) {
		t.Errorf("files afterwards: %v, want only the other host's", files)
	}
	var refused peer.LockAnswer
	err = p.run(t.Context(), "hold", lockJob{Hold: []string{dir + "/missing"}, Owner: "h1"}, func(a peer.LockAnswer) { refused = a })
	if err != nil || refused.Outcome != doctor.LockUntested || !strings.Contains(refused.Detail, "/missing") {
		t.Errorf("without a writable directory: %+v, %v", refused, err)
	}
}

func TestHiddenAndBrokenLocksAreDistinguished(t *testing.T) {
	if got := lockOutcome(false, unix.EAGAIN); got.Outcome != doctor.LockHidden {
		t.Errorf("refused but not reported: %+v", got)
	}
	if got := lockOutcome(false, unix.ENOLCK); got.Outcome != doctor.LockBroken {
		t.Errorf("no lock service: %+v", got)
	}
}

func TestHungLockProbeStartsOnlyOneChild(t *testing.T) {
	dir := t.TempDir()
	fifo, starts := filepath.Join(dir, "fifo"), filepath.Join(dir, "starts")
	if err := unix.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	p := NewLockProber("/bin/sh", "-c", `echo >>"$1"; read -r line <"$0"`, fifo, starts)
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := p.run(ctx, "hold", lockJob{}, func(peer.LockAnswer) { t.Error("a hung child answered") })
		cancel()
		if !errors.Is(err, errStorageHangs) {
			t.Errorf("got %v", err)
		}
	}
	if err := os.WriteFile(fifo, []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.turn("hold") <- struct{}{} // The child has exited.
	if lines, err := os.ReadFile(starts); err != nil || len(lines) != 1 {
		t.Errorf("%d children were started: %v", len(lines), err)
	}
}
