//go:build lab

package scenarios

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// act is an operator who asks a host.
func (s *site) act(path string, q client.Act) {
	s.t.Helper()
	q.By = "op"
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	s.ok(s.api.Post(ctx, haven.HostID(s.master().Name), path, q, nil))
}

// TestPausedGuestShutsDown: a paused guest is resumed, so that it can shut down. A maintenance sends
// the same request as a cluster shutdown, which needs systemd.
func TestPausedGuestShutsDown(t *testing.T) {
	s := newSite(t, options{})
	host := s.slave()
	g := s.guest(host, lab.GuestConfig{Name: "paused"})
	s.protected(host, g)
	s.virsh(host, "suspend", g.Name)
	s.act("/v1/hosts/"+host.Name+"/maintenance", client.Act{VMs: "shutdown"})
	s.eventually(time.Minute, "the guest's own shutdown", func() bool {
		state, _ := host.Virsh(t.Context(), "domstate", "--reason", g.Name)
		return strings.Contains(state, "shut off (shutdown)")
	})
}

// TestMaintenance: a host is emptied by live migration through libvirt and the agents'
// port, shuts down and boots. No guest ever stops (P1), and there is no incident (P4).
// One guest is not protected, and takes its autostart along.
func TestMaintenance(t *testing.T) {
	s := newSite(t, options{})
	host := s.slave()
	guests := s.guests(host, "web", "db", "mail", "scratch")
	s.protected(host, guests...)
	scratch := guests[3]
	_, err := host.Virsh(t.Context(), "autostart", scratch.Name)
	s.ok(err)
	s.ok(s.api.Post(t.Context(), haven.HostID(s.master().Name), "/v1/vms/"+scratch.Name+"/policy", client.VMAct{By: "op", Protect: "no"}, nil))
	s.vm(time.Minute, scratch, "not protected", func(v client.VM) bool { return !v.Protected })
	s.act("/v1/hosts/"+host.Name+"/maintenance", client.Act{VMs: "migrate", Reason: "new fans"})
	begun := time.Now()
	ask(s, 3*time.Minute, "/v1/hosts", host.Name+" empty", func(hosts []client.Host) bool {
		return slices.ContainsFunc(hosts, func(h client.Host) bool {
			return string(h.Host) == host.Name && h.Maintenance != nil && h.Maintenance.Empty
		})
	})
	t.Logf("%d guests left within %s", len(guests), time.Since(begun).Round(time.Millisecond))
	s.ok(host.Shutdown())
	s.eventually(time.Minute, host.Name+" to be off", func() bool {
		on, err := host.PowerIsOn()
		return err == nil && !on
	})
	s.ranOn(guests)
	s.ok(host.PowerOn(t.Context()))
	s.verdict(2*time.Minute, host, haven.VerdictHealthy)
	s.act("/v1/hosts/"+host.Name+"/maintenance/end", client.Act{})
	s.settled(time.Minute)
	s.ranOn(guests)
	s.handedBack(scratch)
	s.noPowerCommands()
	ask(s, 10*time.Second, "/v1/incidents", "the incidents", func(all []client.Incident) bool {
		for _, in := range all {
			// Of another host, a moment's silence on a busy machine is told and ends by itself.
			if string(in.Host) == host.Name || len(in.Attempts) > 0 || in.Proof != nil {
				t.Errorf("there is an incident of %s: %s", in.Host, in.Verdict)
			}
		}
		return true
	})
}

// handedBack checks that a guest is not protected, and starts with its host and no other (P1).
func (s *site) handedBack(g *lab.Guest) {
	s.t.Helper()
	v := s.vm(time.Minute, g, "out of the ledger", func(v client.VM) bool { return !v.Protected && v.Migration == nil && v.State == haven.VMRunning })
	s.eventually(time.Minute, "its autostart on "+string(v.Owner)+" only", func() bool {
		return !slices.ContainsFunc(s.lab.Hosts(), func(h *lab.Host) bool {
			out, err := h.Virsh(s.t.Context(), "list", "--all", "--autostart", "--name")
			return err != nil || strings.Contains(out, g.Name) != (h.Name == string(v.Owner))
		})
	})
}

// ranOn checks that guests write, in the boot that they began with, and alone.
func (s *site) ranOn(guests []*lab.Guest) {
	s.t.Helper()
	for _, g := range guests {
		at, err := g.Header()
		s.ok(err)
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		_, err = g.WaitWrite(ctx, at.Seq)
		cancel()
		s.ok(err)
		j, err := g.Journal()
		s.ok(err)
		if j.Boots != 1 || j.SecondWriters() != 0 {
			s.t.Errorf("%s booted %d times, with %d signs of a second writer", g.Name, j.Boots, j.SecondWriters())
		}
	}
}
