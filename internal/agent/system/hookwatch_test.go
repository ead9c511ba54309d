package system

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

func TestHookThatStopsAnsweringIsNoticedOnce(t *testing.T) {
	const works = `echo "` + libvirt.HookTestReply + `" >&2; exit 1`
	w, now := hookWatch{script: filepath.Join(t.TempDir(), "haven")}, time.Unix(1e9, 0)
	for i, step := range []struct {
		script  string
		after   time.Duration
		timeout time.Duration
		noticed bool
	}{
		{works, 0, time.Minute, false},
		{"exit 0", runHookEvery / 2, time.Minute, false},
		{"exit 0", runHookEvery / 2, time.Minute, true},
		{"exit 0", runHookEvery, time.Minute, false},
		{works, runHookEvery, time.Minute, false},
		{"exec sleep 600", runHookEvery, 100 * time.Millisecond, true},
	} {
		must.NoError(t, os.WriteFile(w.script, []byte("#!/bin/sh\n"+step.script+"\n"), 0o700))
		now = now.Add(step.after)
		ctx, cancel := context.WithTimeout(t.Context(), step.timeout)
		if got := w.beganToFail(ctx, now); got != step.noticed {
			t.Errorf("step %d: noticed is %v", i, got)
		}
		cancel()
	}
}

func TestRestartOfLibvirtOrANewPolicyAsksForATest(t *testing.T) {
	dir := t.TempDir()
	pid, digest := filepath.Join(dir, "libvirtd.pid"), filepath.Join(dir, "sha256")
	w := hookWatch{files: []string{pid}, policies: []string{filepath.Join(dir, "sha*")}}
	if w.surroundingsChanged() {
		t.Error("the first look finds a change")
	}
	for _, file := range []string{pid, digest} {
		must.NoError(t, os.WriteFile(file, []byte("1"), 0o600))
		if first, second := w.surroundingsChanged(), w.surroundingsChanged(); !first || second {
			t.Errorf("after a change of %s: %v, then %v", file, first, second)
		}
	}
	must.NoError(t, os.WriteFile(digest, []byte("2"), 0o600))
	if !w.surroundingsChanged() {
		t.Error("a profile that was replaced asks for no test")
	}
	must.NoError(t, os.Remove(pid))
	if w.surroundingsChanged() {
		t.Error("a test is asked for while libvirt is stopped")
	}
}
