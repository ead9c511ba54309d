package sim_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

const otherUUID = "bb234567-89ab-cdef-a123-456789abcd02"

// impostorShown reports whether the status shows an impostor of h, and the way in for a replacement.
func impostorShown(c *sim.Cluster, h *sim.Host) bool {
	st, err := c.Status(c.Master())
	return err == nil && !st.Healthy && slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
		return p.Cause == client.CauseImpostor && strings.Contains(p.Fix, "haven fence confirm "+string(h.ID))
	})
}

func bootRegistered(c *sim.Cluster, h *sim.Host) (is bool) {
	boot := h.Boot()
	c.Ledger(func(s *ledger.State) { is = s.Hosts[h.ID].Boot == boot && !s.Hosts[h.ID].ConfirmedOff() })
	return is
}

func confirmReplaced(c *sim.Cluster, h *sim.Host) error {
	return c.Operate("/v1/hosts/"+string(h.ID)+"/confirm-dead", client.Act{By: "sim", Reason: "machine replaced"})
}

// P2: another machine with a member's name is refused and reported, and the member is left alone.
func TestImpostor(t *testing.T) {
	elsewhere := netip.MustParseAddr("10.0.0.99")
	hang := func(_ *sim.Cluster, h *sim.Host) { stall(h) }
	for _, tt := range []struct {
		name string
		sim.Impostor
		before, later func(*sim.Cluster, *sim.Host)
	}{
		{name: "same address", UUID: otherUUID},
		{name: "another address", UUID: otherUUID, Addr: elsewhere},
		{name: "no UUID", Addr: elsewhere},
		{name: "clone of a hung member", UUID: otherUUID, Clone: true, before: hang},
		{name: "clone without UUID, and the member hangs later", Clone: true, later: hang},
		{
			name: "clone without UUID of an isolated member", Clone: true, Addr: elsewhere,
			before: func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true); c.Sleep(10 * time.Second) },
		},
		{name: "helper beside a hung member", UUID: otherUUID, HelperOnly: true, before: hang},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var mail inbox
			var file string
			wrap := func(h *sim.Host, d *agent.Deps) {
				if mail.wrap(h, d); h.Addr == elsewhere {
					var err error
					if d.Config, err = config.Parse("sim.yaml", []byte(strings.Replace(file, "10.0.0.12", elsewhere.String(), 1))); err != nil {
						t.Error(err)
					}
				}
			}
			run(t, sim.Scenario{Seed: 1, VMs: 3, PlainHelpers: true, Wrap: wrap, Config: func(y string) string { file = y; return y }, Script: func(c *sim.Cluster) {
				h := notMaster(c, 2)
				if tt.before != nil {
					tt.before(c, h)
				}
				off := c.BootImpostor(h, tt.Impostor)
				c.Calm(30 * time.Second)
				if tt.before == nil {
					if err := confirmReplaced(c, h); err == nil || !strings.Contains(err.Error(), "two machines") {
						c.Broken("confirming that the running member is off: %v", err)
					}
				}
				if tt.later != nil {
					tt.later(c, h)
				}
				c.Calm(70 * time.Second)
				events, _ := c.Events(c.Master())
				events = slices.DeleteFunc(events, func(e client.Event) bool { return e.Kind != notify.KindImpostor })
				if sent := mail.take(notify.KindImpostor); !impostorShown(c, h) || len(events) != 1 || len(sent) != 1 {
					c.Broken("in the status: %t; events: %v; notifications: %v", impostorShown(c, h), events, sent)
				}
				off()
				c.HealAll()
				c.Calm(time.Minute)
				if v := hostView(c, h); !bootRegistered(c, h) || impostorShown(c, h) || v.Verdict != haven.VerdictHealthy {
					c.Broken("the member was not left alone: %+v", v)
				}
				h.Freeze(true) // This needs its heartbeats to count again.
				c.Recovered(time.Minute, 2)
			}})
		})
	}
}

// A reboot counts at once. Another machine gets in once the old one is confirmed off.
func TestNewBoot(t *testing.T) {
	reinstall := func(h *sim.Host) { h.LoseData() }
	for _, tt := range []struct {
		name             string
		noUUIDs, refused bool
		change           func(*sim.Host)
	}{
		{name: "rebooted", noUUIDs: true, change: func(*sim.Host) {}},
		{name: "reinstalled", change: reinstall},
		{name: "reinstalled without UUID", noUUIDs: true, refused: true, change: reinstall},
		{name: "replaced", refused: true, change: func(h *sim.Host) { h.LoseData(); h.UUID = otherUUID }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, NoUUIDs: tt.noUUIDs, Unsettled: true, Script: func(c *sim.Cluster) {
				h := notMaster(c, 2)
				sim.Kill(h.BMC)
				h.PowerOff(false)
				tt.change(h)
				h.PowerOn()
				if tt.refused {
					c.Calm(30 * time.Second)
					if s := hostView(c, h).Summary; !strings.HasPrefix(s.Title, "Another machine") || !strings.Contains(s.Command, "fence confirm") {
						c.Broken("the summary is %+v", s)
					}
					if shown, err := impostorShown(c, h), confirmReplaced(c, h); !shown || err != nil {
						c.Broken("in the status: %t; confirmation: %v", shown, err)
					}
				}
				c.Until("the agent", time.Minute, h.Up)
				c.Until("the registration", 2*time.Second, func() bool { return bootRegistered(c, h) })
				c.Recovered(time.Minute, 2)
				c.Until("its vote", 2*time.Minute, func() bool { return slices.Contains(c.Voters(), h.ID) })
			}})
		})
	}
}
