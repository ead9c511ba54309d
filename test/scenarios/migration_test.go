//go:build lab

package scenarios

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// traveller is a guest whose migrations last for as long as a test wants.
type traveller struct {
	*site
	*lab.Guest
}

// traveller starts a guest with much more memory than a migration sends in a moment: a
// network card with a ROM full of noise.
func (s *site) traveller(h *lab.Host) traveller {
	s.t.Helper()
	noise := make([]byte, 32<<20)
	_, _ = rand.Read(noise)
	s.ok(os.WriteFile(filepath.Join(s.lab.ExportDir(), "noise.rom"), noise, 0o644))
	g := s.guest(h, lab.GuestConfig{Name: "traveller", Devices: `<interface type='user'><model type='virtio'/><rom file='` + lab.HostStorePath + `/noise.rom'/></interface>`})
	s.protected(h, g)
	return traveller{s, g}
}

// setsOff moves the guest, and returns when its memory is on its way. From then on it
// takes half a minute.
func (g traveller) setsOff(from, to *lab.Host) {
	g.t.Helper()
	g.speed(from, "1")
	g.act("/v1/vms/"+g.Name+"/migrate", client.Act{To: haven.HostID(to.Name), WhenPossible: true})
	g.eventually(time.Minute, "memory on its way to "+to.Name, func() bool {
		out, err := from.Virsh(g.t.Context(), "domjobinfo", g.Name)
		return err == nil && strings.Contains(out, "Data processed") && !strings.Contains(out, "Data processed:   0.000")
	})
}

// speed is how many MiB of the guest's memory leave its host in a second.
func (g traveller) speed(h *lab.Host, mib string) {
	g.t.Helper()
	_, err := h.Virsh(g.t.Context(), "migrate-setspeed", g.Name, mib)
	g.ok(err)
}

// ended waits until the cluster knows where the guest is, and returns the host.
func (g traveller) ended(limit time.Duration, but ...*lab.Host) *lab.Host {
	g.t.Helper()
	v := g.vm(limit, g.Guest, "at home", func(v client.VM) bool {
		return v.Phase == "owned" && v.State == haven.VMRunning && v.Migration != nil && !v.Migration.EndedAt.IsZero()
	}, but...)
	g.t.Logf("migration from %s to %s: %s %s; it runs on %s", v.Migration.From, v.Migration.To, v.Migration.Result, v.Migration.Detail, v.Owner)
	h, err := g.lab.HostNamed(string(v.Owner))
	g.ok(err)
	return h
}

// installHoldingHooks prepares the hosts for holdInHook.
func (s *site) installHoldingHooks() {
	s.t.Helper()
	for _, h := range s.lab.Hosts() {
		s.ok(os.MkdirAll(h.Path("/etc/libvirt/hooks"), 0o755))
		s.ok(os.WriteFile(h.Path("/etc/libvirt/hooks/qemu"), []byte(`#!/bin/sh
[ -e /run/hold-$2 ] || exit 0
mv /run/hold-$2 /run/held
while [ -e /run/held ]; do sleep 0.05; done
`), 0o755))
		s.ok(h.Kill(s.t.Context(), "libvirtd")) // it looks for such programs when it starts
	}
	s.ok(s.lab.Each(func(h *lab.Host) error { return h.WaitReady(s.t.Context()) }))
}

// holdInHook calls begin, and returns when libvirtd on h waits in its hook for an operation.
func (s *site) holdInHook(h *lab.Host, operation string, begin func()) (goOn func()) {
	s.t.Helper()
	s.ok(os.WriteFile(h.Path("/run/hold-"+operation), nil, 0o600))
	begin()
	s.eventually(time.Minute, "the hook for "+operation, func() bool {
		_, err := os.Stat(h.Path("/run/held"))
		return err == nil
	})
	return func() { s.ok(os.Remove(h.Path("/run/held"))) }
}

// TestMigrationFaults: one end of a live migration dies in the middle of it, or the
// master does. One copy of the guest runs in the end, and never two (P1, P7).
func TestMigrationFaults(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	from := s.slave()
	g := s.traveller(from)
	// The third host leads, unless the guest's own does.
	next := func() *lab.Host { return s.but(from, s.master())[0] }

	t.Log("the target loses its power: the guest runs on where it is")
	to := next()
	g.setsOff(from, to)
	s.ok(to.CutPower(t.Context()))
	s.eventually(2*time.Minute, "the end of the migration", func() bool {
		if state, err := g.State(t.Context(), from); err != nil || state != "running" {
			t.Fatalf("P4: it is %s: %v", state, err)
		}
		job, err := from.Virsh(t.Context(), "domjobinfo", g.Name)
		return err == nil && !strings.Contains(job, "Data processed")
	})
	if at := g.ended(time.Minute, to); at != from {
		t.Fatalf("it is on %s, want %s", at.Name, from.Name)
	}
	s.alone(1, g.Guest)
	t.Log("the target is back: the guest is still wanted there, and goes")
	g.speed(from, "1000")
	s.ok(to.PowerOn(t.Context()))
	s.vm(2*time.Minute, g.Guest, "on "+to.Name, func(v client.VM) bool { return string(v.Owner) == to.Name })
	from = g.ended(time.Minute)
	s.back(to)
	s.alone(1, g.Guest)

	t.Log("the master's agent dies: the guest arrives, or stays")
	to = next()
	master := s.master()
	g.setsOff(from, to)
	s.ok(master.Hold(t.Context(), "havend"))
	ask(s, 30*time.Second, "/v1/members", "another master", func(m client.Members) bool {
		return m.Master != "" && string(m.Master) != master.Name
	}, master)
	g.speed(from, "1000")
	s.ok(master.Start(t.Context(), "havend"))
	from = g.ended(2 * time.Minute)
	s.alone(1, g.Guest)

	t.Log("the source loses its power while memory is on its way: the guest boots elsewhere")
	to = next()
	before := s.nonce(g.Guest)
	g.setsOff(from, to)
	s.ok(from.CutPower(t.Context()))
	s.elsewhere(2*time.Minute, g.Guest, before)
	s.settled(time.Minute, from)
	s.alone(2, g.Guest)
	s.ok(from.PowerOn(t.Context()))
	s.back(from)

	t.Log("the source loses its power when the target has all, paused: nobody knows that for sure")
	from = s.owner(g.Guest)
	to = next()
	before = s.nonce(g.Guest)
	goOn := (&trip{traveller: g, from: from, to: to}).holdLastAnswer()
	s.ok(from.Pause(t.Context(), "libvirtd"))
	goOn()
	s.ok(from.CutPower(t.Context()))
	s.elsewhere(2*time.Minute, g.Guest, before)
	s.settled(time.Minute, from)
	s.alone(3, g.Guest)
	s.ok(from.PowerOn(t.Context()))
	s.back(from)
	s.alone(3, g.Guest)
}
