//go:build lab

package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// trip is one migration between the two hosts that are not the master.
type trip struct {
	traveller
	from, to *lab.Host
	earlier  time.Time // when the migration before it began
}

// TestDisturbedMigrations breaks each part at each phase of a migration. The guest must go on
// without a reboot or an operator, on one host, and keep the access to its disk (P1, P4).
func TestDisturbedMigrations(t *testing.T) {
	s := newSite(t, options{level: "info"})
	s.installHoldingHooks()
	s.whole()
	g := s.filledGuest(s.slave(), lab.GuestConfig{Name: "web"}, 16)
	run := func(name string, play func(*trip)) {
		passed := t.Run(name, func(t *testing.T) {
			sub := *s
			sub.t = t
			tr := sub.newTrip(g)
			unchanged, err := g.WatchOwner()
			sub.ok(err)
			play(tr)
			tr.awaitEnd(haven.VMRunning)
			sub.alone(1, g)
			sub.ok(unchanged())
		})
		if !passed {
			t.FailNow()
		}
	}
	run("paused by its user", (*trip).pauseMeanwhile)
	run("QEMU may not create its socket", (*trip).denySocket)
	for _, phase := range []struct {
		name  string
		reach func(*trip) (goOn func())
	}{
		{"last answer", (*trip).holdLastAnswer},
		{"clean-up", (*trip).holdCleanUp},
		{"preparation", (*trip).holdPreparation},
		{"memory", (*trip).holdMemory},
	} {
		for _, fault := range []struct {
			name  string
			cause func(*trip)
		}{
			{"connection", (*trip).cutConnections},
			{"source agent", func(tr *trip) { tr.kill(tr.from, "havend") }},
			{"target agent", func(tr *trip) { tr.kill(tr.to, "havend") }},
			{"source libvirtd", func(tr *trip) { tr.kill(tr.from, "libvirtd") }},
			{"target libvirtd", func(tr *trip) { tr.kill(tr.to, "libvirtd") }},
		} {
			run(phase.name+", "+fault.name, func(tr *trip) {
				goOn := phase.reach(tr)
				fault.cause(tr)
				goOn()
				tr.awaitWrite()
			})
		}
	}
	s.noPowerCommands()
}

func (s *site) newTrip(g *lab.Guest) *trip {
	s.ok(s.lab.Each(func(h *lab.Host) error { return h.WaitReady(s.t.Context()) }))
	s.whole()
	tr := &trip{traveller: traveller{s, g}, from: s.owner(g)}
	tr.to = s.but(tr.from, s.master())[0]
	if m := s.vm(time.Minute, g, "at rest", func(v client.VM) bool { return !v.ToMove }).Migration; m != nil {
		tr.earlier = m.BegunAt
	}
	return tr
}

func (tr *trip) begin() {
	tr.speed(tr.from, "1000")
	tr.act("/v1/vms/"+tr.Name+"/migrate", client.Act{To: haven.HostID(tr.to.Name), WhenPossible: true})
}

func (tr *trip) awaitEnd(state haven.VMState) client.VM {
	v := tr.vm(time.Minute, tr.Guest, string(state)+" after its migration", func(v client.VM) bool {
		m := v.Migration
		return m != nil && !m.BegunAt.Equal(tr.earlier) && !m.EndedAt.IsZero() && !v.ToMove && v.State == state
	})
	tr.t.Logf("%s: %s", v.Migration.Result, v.Migration.Detail)
	return v
}

// awaitWrite logs how long the guest still stands.
func (tr *trip) awaitWrite() {
	began := time.Now()
	before, err := tr.Header()
	tr.ok(err)
	tr.eventually(time.Minute, "a write of the guest", func() bool {
		now, err := tr.Header()
		return err == nil && now.Seq != before.Seq
	})
	tr.t.Logf("the guest wrote after %.1f s", time.Since(began).Seconds())
}

func (tr *trip) kill(h *lab.Host, program string) { tr.ok(h.Kill(tr.t.Context(), program)) }

func (tr *trip) cutConnections() {
	tr.shellOn(tr.from, "ss --kill --tcp dst "+tr.to.Address+":7947 | grep ESTAB")
}

func (tr *trip) holdPreparation() func() { return tr.holdInHook(tr.to, "started", tr.begin) }

func (tr *trip) holdMemory() func() {
	tr.setsOff(tr.from, tr.to)
	return func() { // A restarted agent begins again.
		tr.ok(tr.from.WaitReady(tr.t.Context()))
		// libvirt restores the earlier speed at the end of a migration.
		tr.vm(time.Minute, tr.Guest, "at the end of its migration", func(v client.VM) bool {
			_, _ = tr.from.Virsh(tr.t.Context(), "migrate-setspeed", tr.Name, "1000") // It may have left.
			return v.Migration.Result != ""
		})
	}
}

// holdLastAnswer returns when the target has the whole guest, and the source has not heard so.
func (tr *trip) holdLastAnswer() func() {
	tr.setsOff(tr.from, tr.to)
	tr.ok(tr.to.Pause(tr.t.Context(), "libvirtd"))
	tr.speed(tr.from, "1000")
	tr.awaitStateFile(tr.from, "phase='perform3_done'")
	tr.shellOn(tr.from, `nft 'add table ip answer; add chain ip answer in { type filter hook input priority 0; };
		add rule ip answer in ip saddr `+tr.to.Address+` tcp sport 7947 drop'`)
	tr.ok(tr.to.Resume(tr.t.Context(), "libvirtd"))
	tr.awaitStateFile(tr.to, "state='paused' reason='user'")
	return func() { tr.shellOn(tr.from, "nft delete table ip answer") }
}

// holdCleanUp returns when the guest runs on the target, while a hook still runs on the source.
func (tr *trip) holdCleanUp() func() {
	goOn := tr.holdInHook(tr.from, "stopped", tr.begin)
	tr.awaitStateFile(tr.to, "state='running'")
	return goOn
}

func (g traveller) awaitStateFile(h *lab.Host, text string) {
	g.t.Helper()
	g.eventually(30*time.Second, text+" on "+h.Name, func() bool {
		state, _ := os.ReadFile(h.Path("/run/libvirt/qemu/" + g.Name + ".xml"))
		return strings.Contains(string(state), text)
	})
}

func (tr *trip) pauseMeanwhile() {
	tr.setsOff(tr.from, tr.to)
	tr.virsh(tr.from, "suspend", tr.Name)
	tr.speed(tr.from, "1000")
	if v := tr.awaitEnd(haven.VMPaused); string(v.Owner) != tr.to.Name {
		tr.t.Fatalf("it is on %s, want %s", v.Owner, tr.to.Name)
	}
	tr.logged(time.Second, "transport=direct")
	tr.virsh(tr.to, "resume", tr.Name) // This fails if it runs.
	log, err := os.ReadFile(filepath.Join(tr.to.LogDir, "libvirtd.log"))
	tr.ok(err)
	// One question can come before libvirt has written the state file.
	if n := strings.Count(string(log), "migration statistics"); n > 1 {
		tr.t.Errorf("the target's libvirt logged %d errors about statistics", n)
	}
}

// denySocket has the effect of a security profile that refuses the socket.
func (tr *trip) denySocket() {
	tr.shellOn(tr.to, "chmod a-x /run/libvirt/qemu")
	defer tr.shellOn(tr.to, "chmod a+x /run/libvirt/qemu")
	tr.begin()
	tr.logged(time.Minute, "transport=tunnel")
}

// TestBusyGuestShowsItsThrottle lets a guest write faster than it is copied.
func TestBusyGuestShowsItsThrottle(t *testing.T) {
	s := newSite(t, options{level: "info"})
	s.whole()
	tr := s.newTrip(s.filledGuest(s.slave(), lab.GuestConfig{Name: "db", Busy: true}, 64))
	tr.setsOff(tr.from, tr.to)
	tr.speed(tr.from, "40")
	s.vm(time.Minute, tr.Guest, "to be throttled", func(v client.VM) bool { return v.Migration.Throttle >= 30 && v.Migration.Pass > 1 })
	tr.speed(tr.from, "1000")
	s.arrived(tr.to, tr.Guest)
	s.alone(1, tr.Guest)
}
