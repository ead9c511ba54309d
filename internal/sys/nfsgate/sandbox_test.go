package nfsgate

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

const cgroupVariable = "NFSGATE_TEST_CGROUP"

// sandbox is where a test may attach filters: a child cgroup, and network and mount namespaces of its own.
type sandbox struct{ cgroup, pin string }

// inSandbox runs a top-level test again in a child process that is alone in a sandbox.
func inSandbox(t *testing.T, test func(s sandbox)) {
	t.Helper()
	if cgroup := os.Getenv(cgroupVariable); cgroup != "" {
		bpffs := t.TempDir()
		must(t, unix.Mount("bpf", bpffs, "bpf", 0, ""))
		defer func() { must(t, unix.Unmount(bpffs, unix.MNT_DETACH)) }()
		must(t, netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}))
		test(sandbox{cgroup: cgroup, pin: filepath.Join(bpffs, "lease")})
		return
	}
	t.Parallel()
	cgroup := newChildCgroup(t)
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=2m")
	cmd.Env = append(os.Environ(), cgroupVariable+"="+cgroup.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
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

// newChildCgroup makes a cgroup below that of this process, or skips the test.
func newChildCgroup(t *testing.T) *os.File {
	t.Helper()
	m, err := ebpf.NewMap(pageSpec())
	if err != nil {
		t.Skipf("no privileges for eBPF: %v", err)
	}
	must(t, m.Close())
	table, err := os.ReadFile("/proc/self/mountinfo")
	must(t, err)
	membership, err := os.ReadFile("/proc/self/cgroup")
	must(t, err)
	_, own, _ := strings.Cut(string(membership), "0::")
	for _, mount := range mountinfo.Parse(string(table)) {
		if mount.Type != "cgroup2" {
			continue
		}
		path, err := os.MkdirTemp(filepath.Join(mount.Point, strings.TrimSpace(own)), "haven-test-") //nolint:usetesting // It is a cgroup.
		if err != nil {
			t.Skipf("cannot make a cgroup: %v", err)
		}
		dir, err := os.Open(path)
		must(t, err)
		t.Cleanup(func() { must(t, errors.Join(dir.Close(), os.Remove(path))) })
		return dir
	}
	t.Skip("no cgroup v2 is mounted")
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// attach returns a new gate with its NFS filter attached, as a new process would, and its deadline.
func (s sandbox) attach(t *testing.T, ports ...uint16) (*Gate, *atomic.Int64) {
	t.Helper()
	g := New(s.cgroup, s.pin)
	page, err := g.FilterNFS(ports)
	must(t, err)
	return g, deadlineIn(page)
}

func deadlineIn(page []byte) *atomic.Int64 { return (*atomic.Int64)(unsafe.Pointer(&page[0])) }

// fromNow returns a time on the boot-time clock.
func fromNow(t *testing.T, d time.Duration) int64 {
	t.Helper()
	var now unix.Timespec
	must(t, unix.ClockGettime(unix.CLOCK_BOOTTIME, &now))
	return now.Nano() + int64(d)
}
