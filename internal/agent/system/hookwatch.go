package system

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// runHookEvery is how often the agent runs the hook itself.
const runHookEvery = time.Minute

// hookWatch notices that the hook may have stopped working since its last test. It does not involve libvirt, whose
// test logs errors and calls the operator's other hooks. So it cannot decide: it only asks for that test.
type hookWatch struct {
	script string
	// files change with the hook's settings or its security label, or when libvirt restarts.
	files []string
	// policies are patterns for the kernel's files whose content changes with libvirt's security policy.
	policies []string

	seen      map[string]string // the last state of each of those files; nil before the first look
	nextRun   time.Time
	runFailed bool
}

func newHookWatch() *hookWatch {
	// AppArmor's own revision is of no use, because it changes with the start of each VM.
	const profiles = "/sys/kernel/security/apparmor/policy/profiles/"
	return &hookWatch{
		script: hook.Path,
		files:  []string{hook.Path, "/etc/haven/libvirt-hook.conf", "/run/libvirtd.pid", "/run/virtqemud.pid"},
		policies: []string{
			"/sys/fs/selinux/status", // It has the mode, and counts the changes of the policy and its booleans.
			profiles + "*libvirtd.*/mode", profiles + "*libvirtd.*/sha*",
			profiles + "*virtqemud.*/mode", profiles + "*virtqemud.*/sha*",
		},
	}
}

// surroundingsChanged reports whether anything that the hook depends on has changed since the last call. A file that
// is gone does not count, because a stopped libvirt cannot be tested.
func (w *hookWatch) surroundingsChanged() bool {
	now := map[string]string{}
	maps.Copy(now, w.seen)
	for _, name := range w.files {
		var st unix.Stat_t
		if unix.Stat(name, &st) == nil {
			now[name] = fmt.Sprint(st.Ctim) // A new label changes only this time.
		}
	}
	for _, pattern := range w.policies {
		names, _ := filepath.Glob(pattern) // The patterns are valid.
		for _, name := range names {
			if content, err := os.ReadFile(name); err == nil {
				now[name] = string(content)
			}
		}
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
