package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// P2: an operator's trust does not turn a false "off" into a proof, and outlasts a change of master.
func TestTrustWaitsForTheHostAndAnOn(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h, master := c.Follower(), c.Master()
		wantTrusted := func(when string, want bool) {
			c.Sleep(40 * time.Second) // The devices are tested every 20 s.
			why := "there is no master"
			c.Ledger(func(s *ledger.State) { why = s.Hosts[h.ID].Power.WhyBlocked() })
			if starts := c.Count(sim.StartCall); (why == "") != want || starts > 0 {
				c.Broken("%s: distrust %q, %d starts", when, why, starts)
			}
		}
		trust := func(note string) {
			var done client.Done
			err := c.SendRequest(c.Master(), "/v1/hosts/"+string(h.ID)+"/trust-bmc", client.Act{Reason: "it is the right one"}, &done)
			if got := strings.Join(done.Notes, " "); err != nil || !strings.Contains(got, note) || (got == "") != (note == "") {
				c.Broken("trust-bmc: %q, %v; want %q", got, err, note)
			}
		}
		c.Lie(h, haven.PowerOff)
		wantTrusted("after a false off", false)
		trust(`does not read "on"`)
		h.Freeze(true)
		wantTrusted("trusted just before the host fell silent", false)
		trust("haven fence confirm " + string(h.ID))
		wantTrusted("trusted while the host is silent", false)
		c.Lie(h, "")
		wantTrusted("the BMC reads on for the silent host", false)
		master.KillAgent()
		h.Freeze(false)
		master.StartAgent()
		wantTrusted("the host is back", true)

		h.BMC.Replace()
		wantTrusted("after a new finding", false)
		trust("")
		wantTrusted("trusted while all is well", true)
	}})
}

func TestGuestsHeaderDelaysNoFailover(t *testing.T) {
	t.Parallel()
	runOnOverlay(t, sim.Scenario{PlainHelpers: true}, func(s diskSite) {
		s.World.ForgeHeader(fmt.Sprintf("/shared/vm%d.img", s.Master().N()), s.vm)
		s.home.PowerOff(false)
		s.expect("")
	})
}

func TestStartOfAVMInUseIsDestructive(t *testing.T) {
	t.Parallel()
	runOnOverlay(t, sim.Scenario{Guard: true, HandStarts: true, PlainHelpers: true}, func(s diskSite) {
		want := func(err error, host *sim.Host, destructive bool) {
			if s.wantStart(err, "on "+string(host.ID)); strings.Contains(fmt.Sprint(err), "--allow-start") == destructive {
				s.Broken("%v; want it destructive: %t", err, destructive)
			}
		}
		other := s.Master()
		want(s.GuardedStart(other, s.home.N()), s.home, true)
		want(s.AskToStartTemplate(s.home, fmt.Sprintf("/shared/vm%d.img", other.N())), other, true)
		want(s.AskToStartTemplate(other, s.home.Machine.BackingFiles(s.vm)[0]), s.home, false)
		s.home.KillAgent()
		s.Sleep(10 * time.Second)
		want(s.GuardedStart(other, s.home.N()), s.home, true)
	})
}
