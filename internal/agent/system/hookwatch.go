package system

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// runHookEvery is how often the agent runs the hook itself.
const runHookEvery = time.Minute

// hookWatch notices that the hook may have stopped working since its last test. It does not involve libvirt, whose
// test logs errors and calls the operator's other hooks. So it cannot decide: it only asks for that test.
type hookWatch struct {
	script string
	// files change with the hook's settings, or when libvirt restarts and so takes up a new security policy.
	files []string
	// enforcing is the file with SELinux's mode.
	enforcing string

	seen      map[string]string // the last state of each of those files; nil before the first look
	nextRun   time.Time
	runFailed bool
}

func newHookWatch() *hookWatch {
	return &hookWatch{
		script:    hook.Path,
		files:     []string{"/etc/haven/libvirt-hook.conf", "/run/libvirtd.pid", "/run/virtqemud.pid"},
		enforcing: "/sys/fs/selinux/enforce",
	}
}

// surroundingsChanged reports whether anything that the hook depends on has changed since the last call. A file that
// is gone does not count, because a stopped libvirt cannot be tested.
func (w *hookWatch) surroundingsChanged() bool {
	now := map[string]string{}
	maps.Copy(now, w.seen)
	for _, name := range w.files {
		if file, err := os.Stat(name); err == nil {
			now[name] = file.ModTime().String()
		}
	}
	if mode, err := os.ReadFile(w.enforcing); err == nil {
		now[w.enforcing] = string(mode)
	}
	changed := w.seen != nil && !maps.Equal(w.seen, now)
	w.seen = now
	return changed
}

// beganToFail runs the hook if that is due, and reports whether it no longer reaches the agent. It reports that only
// once, because the hook may work for libvirt and not in the agent's sandbox.
func (w *hookWatch) beganToFail(ctx context.Context, now time.Time) bool {
	if now.Before(w.nextRun) {
		return false
	}
	w.nextRun = now.Add(runHookEvery)
	failedBefore := w.runFailed
	w.runFailed = !w.reachesAgent(ctx)
	return w.runFailed && !failedBefore
}

func (w *hookWatch) reachesAgent(ctx context.Context) bool {
	const name = "haven-hook-test"
	cmd := exec.CommandContext(ctx, w.script, name, "prepare", "begin", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf("<domain type='qemu'><name>%s</name><uuid>%s</uuid><memory unit='MiB'>256</memory></domain>", name, libvirt.HookTestVM))
	// The script ends a havend that hangs, but only later.
	cmd.WaitDelay = time.Second
	out, _ := cmd.CombinedOutput() // A hook that works refuses this VM.
	return strings.Contains(string(out), libvirt.HookTestReply)
}
