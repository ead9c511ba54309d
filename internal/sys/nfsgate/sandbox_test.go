package nfsgate

import (
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/testkit/bpfsandbox"
	"github.com/haven-ha/haven/internal/testkit/must"
)

type sandbox struct{ cgroup, pin string }

// inSandbox runs a test in a child cgroup, and in a network namespace with a working loopback device.
func inSandbox(t *testing.T, test func(s sandbox)) {
	t.Helper()
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		must.NoError(t, netlink.LinkSetUp(&netlink.Device{Index: 1}))
		test(sandbox{cgroup: s.Cgroup, pin: s.Pin})
	})
}

// attach returns a new gate with its NFS filter attached, as a new process would, and its deadline.
func (s sandbox) attach(t *testing.T, ports ...uint16) (*Gate, *atomic.Int64) {
	t.Helper()
	g := New(s.cgroup, s.pin)
	page, err := g.FilterNFS(ports)
	must.NoError(t, err)
	return g, deadlineIn(page)
}

func deadlineIn(page []byte) *atomic.Int64 { return (*atomic.Int64)(unsafe.Pointer(&page[0])) }

// fromNow returns a time on the boot-time clock.
func fromNow(t *testing.T, d time.Duration) int64 {
	t.Helper()
	var now unix.Timespec
	must.NoError(t, unix.ClockGettime(unix.CLOCK_BOOTTIME, &now))
	return now.Nano() + int64(d)
}
