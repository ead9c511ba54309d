//go:build lab

package scenarios

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

// TestTerminatedVMRestarts sends QEMU a SIGTERM, as earlyoom does. libvirt's own SIGTERM, after a
// shutdown or for "virsh destroy", must still leave a VM off (P4).
func TestTerminatedVMRestarts(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	host := s.slave()
	guests := s.guests(host, "terminated", "destroyed", "shut-down")
	before := s.nonce(guests[0])
	const terminate = `pid=$(cat /run/libvirt/qemu/terminated.pid); kill $pid; while [ -e /proc/$pid ]; do sleep 0.1; done`
	_, err := host.Exec(t.Context(), "bash", "-c", `exec -a /usr/bin/earlyoom bash -ec "$0"`, terminate)
	s.ok(err)
	s.alarmed(time.Minute, "vm-ended", host, "signal 15", "earlyoom")
	s.elsewhere(time.Minute, guests[0], before)
	s.once(2, guests[0])

	s.ok(guests[1].Destroy(t.Context(), host))
	_, err = host.Virsh(t.Context(), "shutdown", guests[2].Name)
	s.ok(err)
	for _, g := range guests[1:] {
		s.vm(time.Minute, g, "stopped by its user", func(v client.VM) bool { return v.Desired == "stopped" })
	}
}
