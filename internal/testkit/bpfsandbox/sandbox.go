// Package bpfsandbox gives a test a place for eBPF filters where they cannot touch the machine's own traffic.
package bpfsandbox

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const cgroupVariable = "HAVEN_TEST_CGROUP"

// Sandbox is a child cgroup, and a path on a private BPF file system.
type Sandbox struct{ Cgroup, Pin string }

// Run runs a top-level test again in a child process, which is alone in the sandbox's cgroup and has network and
// mount namespaces of its own. It skips the test without the privileges for that.
func Run(t *testing.T, test func(Sandbox)) {
	t.Helper()
	if cgroup := os.Getenv(cgroupVariable); cgroup != "" { //nolint:forbidigo // It tells the child process from its parent.
		test(Sandbox{Cgroup: cgroup, Pin: filepath.Join(mountBPF(t), "lease")})
		return
	}
	t.Parallel()
	cgroup := newChildCgroup(t)
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), cgroupVariable+"="+cgroup.Name()) //nolint:forbidigo // The child is the same test.
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
	out, err := cmd.CombinedOutput()
	switch {
	case errors.Is(err, os.ErrPermission):
		t.Skipf("no privileges for namespaces: %v", err)
	case err != nil:
		t.Fatalf("%v\n%s", err, out)
	case strings.Contains(string(out), "--- SKIP: "+t.Name()+" "):
		t.Skipf("%s", out)
	}
	t.Logf("%s", out)
}

func mountBPF(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("bpf", dir, "bpf", 0, ""); err != nil {
		t.Skipf("cannot mount a BPF file system: %v", err)
	}
	t.Cleanup(func() { must.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

// newChildCgroup makes a cgroup below that of this process.
func newChildCgroup(t *testing.T) *os.File {
	t.Helper()
	table, err := os.ReadFile("/proc/self/mountinfo")
	must.NoError(t, err)
	membership, err := os.ReadFile("/proc/self/cgroup")
	must.NoError(t, err)
	_, own, _ := strings.Cut(string(membership), "0::")
	for _, mount := range mountinfo.Parse(string(table)) {
		if mount.Type != "cgroup2" {
			continue
		}
		path, err := os.MkdirTemp(filepath.Join(mount.Point, strings.TrimSpace(own)), "haven-test-")
		if err != nil {
			t.Skipf("cannot make a cgroup: %v", err)
		}
		dir, err := os.Open(path)
		must.NoError(t, err)
		t.Cleanup(func() { must.NoError(t, errors.Join(dir.Close(), os.Remove(path))) })
		return dir
	}
	t.Skip("no cgroup v2 is mounted")
	return nil
}
