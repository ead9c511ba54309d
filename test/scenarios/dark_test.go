//go:build lab

package scenarios

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/test/lab"
)

// TestDarkHost: a host loses power together with its BMC. A crashed VM restarts in place and
// another host fails over, while the dark host's own VM waits for a proof (P1).
func TestDarkHost(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{hosts: 5})
	master := s.master()
	others := slices.DeleteFunc(slices.Clone(s.lab.Hosts()), func(h *lab.Host) bool { return h == master })
	dark, victim := others[0], others[1]
	waits := s.guest(dark, lab.GuestConfig{Name: "waits", Slow: true})
	moves := s.guest(victim, lab.GuestConfig{Name: "moves", Slow: true})
	crashes := s.guest(master, lab.GuestConfig{Name: "crashes", Slow: true})
	s.protectedAnywhere(waits, moves, crashes)

	s.ok(dark.CutMains(t.Context()))
	before := s.nonce(crashes)
	killed := s.kill(crashes)
	t.Logf("restart in place: first write after %s", s.elsewhere(time.Minute, crashes, before).At.Sub(killed).Round(time.Millisecond))

	before = s.nonce(moves)
	cut := time.Now()
	s.ok(victim.CutPower(t.Context()))
	t.Logf("failover: first write after %s", s.elsewhere(time.Minute, moves, before).At.Sub(cut).Round(time.Millisecond))

	s.once(2, crashes, moves)
	if owner := s.owner(crashes, dark, victim); owner != master {
		t.Errorf("%s was restarted on %s, want %s", crashes.Name, owner.Name, master.Name)
	}
	if in := s.incident(dark, dark, victim); in.Proof != nil {
		t.Errorf("P2: the dark host has the proof %+v", in.Proof)
	}
	if pids := processes(waits); len(pids) > 0 {
		t.Errorf("P1: the dark host's VM runs without a proof: %v", pids)
	}
}

// TestRoomOutage: all hosts and BMCs lose power, and only a quorum returns. It measures the time
// from their power-on to the first write of their VMs, which start during the start-up grace (P1, P6).
func TestRoomOutage(t *testing.T) {
	s := newSite(t, options{detection: "start_up_grace: 10m"}) // It outlasts every wait of this test.
	quorum, dark := s.lab.Hosts()[:2], s.lab.Hosts()[2]
	waits := s.guest(dark, lab.GuestConfig{Name: "waits", Slow: true})
	var guests []*lab.Guest
	for _, h := range quorum {
		guests = append(guests, s.guest(h, lab.GuestConfig{Name: "on-" + h.Name}))
	}
	s.protectedAnywhere(append(guests, waits)...)
	s.ok(dark.CutMains(t.Context()))

	var took []time.Duration
	for run := range runs(t) {
		var before []uint32
		for _, g := range guests {
			before = append(before, s.nonce(g))
		}
		for _, h := range quorum {
			s.ok(h.CutMains(t.Context()))
		}
		for _, h := range quorum {
			s.ok(h.RestoreMains(t.Context()))
		}
		on := time.Now()
		for _, h := range quorum {
			s.ok(h.PowerOn(t.Context()))
		}
		var last time.Duration
		for i, g := range guests {
			last = max(last, s.elsewhere(2*time.Minute, g, before[i]).At.Sub(on))
		}
		took = append(took, last)
		s.once(uint32(run+2), guests...)
		for i, g := range guests {
			s.protected(quorum[i], g)
		}
	}
	t.Logf("room-wide outage, power-on of the quorum to first write, ms: %s", spread(took, func(d time.Duration) time.Duration { return d }))
	if pids := processes(waits); len(pids) > 0 {
		t.Errorf("P1: the dark host's VM runs without a proof: %v", pids)
	}
}
