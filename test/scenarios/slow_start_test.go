//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/client"
)

// A site's own hook refuses a VM on one host, and takes longer for that than the agent waits for a start. The VM must
// then start on another host.
func TestSlowlyRefusedStartMovesOn(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	victim := s.slave()
	slow, other := s.but(victim)[0], s.but(victim)[1]
	script := fmt.Sprintf("#!/bin/sh\n[ $1/$2 != vm1/prepare ] || { sleep %.0f; echo no licence >&2; exit 1; }\n", (vms.StartTimeout + 10*time.Second).Seconds())
	s.ok(os.MkdirAll(slow.Path("/etc/libvirt/hooks"), 0o755))
	s.ok(os.WriteFile(slow.Path("/etc/libvirt/hooks/qemu"), []byte(script), 0o755))
	s.ok(slow.Kill(t.Context(), "libvirtd")) // It looks for hooks when it starts.
	s.ok(slow.WaitReady(t.Context()))
	s.guests(other, "vm2") // so that the slow host has more room, and is tried first
	g := s.guests(victim, "vm1")[0]

	before := s.nonce(g)
	s.ok(victim.CutPower(t.Context()))
	s.vm(2*time.Minute, g, "held for a start without an answer", func(v client.VM) bool {
		return v.Hold.Reason == haven.HoldOrderUnknown && string(v.Owner) == slow.Name
	}, victim)
	s.elsewhere(time.Minute, g, before)
	s.vm(time.Minute, g, "running on "+other.Name, func(v client.VM) bool { return v.Phase == "owned" && string(v.Owner) == other.Name }, victim)
	s.once(2, g)
}
