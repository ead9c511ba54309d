package sim_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// latestOutage returns the newest outage of VM n, or the zero value.
func (d *desk) latestOutage(n int) client.Outage {
	var all client.Downtime
	if err := d.Ask(d.Master(), client.PathDowntime+"?vm="+string(sim.VMID(n)), &all); err != nil || len(all.VMs) != 1 {
		d.Broken("downtime of vm%d: %+v, %v", n, all, err)
		return client.Outage{}
	}
	return all.VMs[0].Outages[0]
}

func TestOutageIncludesTheTimeWithoutAMaster(t *testing.T) {
	for _, stamps := range []bool{true, false} {
		for _, withMaster := range []bool{false, true} {
			t.Run(fmt.Sprintf("stamps %t, with the master %t", stamps, withMaster), func(t *testing.T) {
				whenReady(t, func(s *sim.Scenario) {
					installed(5, setup.Plan{})(s)
					if !stamps {
						s.Wrap = func(_ *sim.Host, d *agent.Deps) { d.LastAlive = lostStamps{} }
					}
				}, func(d *desk) {
					lost := d.allBut(d.Master())[:3]
					if withMaster {
						lost[0] = d.Master()
						d.at = d.allBut(lost[0])[3]
					}
					d.Sleep(30 * time.Second)
					loseMajority(d, lost, stamps)
				})
			})
		}
	}
}

// loseMajority takes the power from most hosts for 100 s, and checks the record of their VMs.
func loseMajority(d *desk, lost []*sim.Host, stamps bool) {
	failed := time.Now()
	for _, h := range lost {
		h.PowerOff(true)
	}
	d.Sleep(100 * time.Second)
	for _, h := range lost {
		h.PowerOn()
	}
	d.Recovered(3*time.Minute, lost[0].N(), lost[1].N(), lost[2].N())
	d.Sleep(15 * time.Second)
	for _, d.h = range lost {
		o := d.latestOutage(d.h.N())
		if !o.NoMaster {
			d.Broken("the outage does not mention the quorum: %+v", o)
		}
		d.expect("haven explain {vm}", cli.ExitOK, "lost its quorum")
		if !stamps && slices.Contains(lost, d.Master()) { // A master that has rebooted knows only the stamps.
			continue
		}
		if o.AtLeast || o.From.Sub(failed).Abs() > 6*time.Second || o.Duration.Duration() < 100*time.Second {
			d.Broken("%s failed at %s; recorded is %+v", d.h.ID, failed, o)
		}
		d.expect("haven downtime {vm}", cli.ExitOK, `{vm} 1 [12]\.\d `, "lost its quorum", "!at least")
	}
}

func TestVMsOfAnUnconfirmedHostArePresumedDown(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.expect("haven downtime --since 90d", cli.ExitOK, `{vm} 0 0\.0 100\.000 % - incomplete \(1\)`, `\(1\) Its record is complete only since`)
		d.Sleep(10 * time.Minute)
		failed := time.Now()
		d.h.PowerOff(true)
		d.Sleep(time.Minute)
		d.expect("haven downtime --since 10m", cli.ExitOK, `{vm} 1 1\.0 (89\.\d+|90\.000) % presumed down complete`)
		presumed := d.latestOutage(d.h.N())
		if !presumed.Presumed || presumed.Incident == "" || presumed.From.Sub(failed).Abs() > 2*time.Second {
			d.Broken("%s failed at %s; presumed is %+v", d.h.ID, failed, presumed)
		}
		d.ConfirmDead(d.h)
		d.Recovered(time.Minute, d.h.N())
		d.Sleep(5 * time.Second)
		if o := d.latestOutage(d.h.N()); o.Presumed || !o.From.Equal(presumed.From) || o.To == "" {
			d.Broken("presumed was %+v, recorded is %+v", presumed, o)
		}
		d.expect("haven downtime --since 90", cli.ExitUsage, "is not a period")
		d.expect("haven downtime nobody", cli.ExitFailed, "nobody")
	})
}

func TestExplainShowsAllOutagesOfARenamedVM(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		n, id := d.h.N(), d.vm()
		failHost := func() {
			h := d.Host(d.World.RunsOn(id)[0])
			h.PowerOff(false)
			d.Recovered(time.Minute, n)
			h.PowerOn()
			d.untilRejoined(h)
			d.untilReady()
		}
		failHost()
		home := d.Host(d.World.RunsOn(id)[0]).Machine
		d.UserStop(n)
		d.untilRecord("the stop", time.Minute, (*ledger.VM).IsStopped)
		if !home.UserRename(id, "renamed") || !home.UserStartDefined(id) {
			d.Broken("the VM was not renamed and started")
		}
		d.untilRecord("the new name", time.Minute, func(vm *ledger.VM) bool { return vm.Name == "renamed" && vm.Runs() })
		failHost()
		d.expect("haven explain renamed", cli.ExitOK, `Outages 2, \d+ s in total`)
		d.expect("haven explain renamed --verbose", cli.ExitOK, "Outages, newest first.* failed; restarted on .* failed; restarted on")
	})
}

func TestExplainShowsTheOutagesOfAnUnprotectedVM(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.expect("haven vm unprotect {vm}", cli.ExitOK)
		recorded := func(match func(*ledger.VM) bool) func() bool {
			return func() (ok bool) {
				d.Ledger(func(s *ledger.State) { ok = s.Recorded[d.vm()] != nil && match(s.Recorded[d.vm()]) })
				return ok
			}
		}
		d.Until("the record of the unprotected VM", time.Minute, recorded((*ledger.VM).Runs))
		d.Sleep(30 * time.Second)
		d.h.PowerOff(false)
		d.Sleep(time.Minute)
		d.expect("haven explain {vm}", cli.ExitOK, "{host} lost power", "!no record")
		d.expect("haven explain {vm} --verbose", cli.ExitOK, "1 min .* {host} failed; still down")
		d.h.PowerOn()
		d.Until("the record of its new boot", 2*time.Minute, recorded(func(vm *ledger.VM) bool { return vm.OwnerBoot == d.h.Boot() }))
		if !d.h.Machine.UserStartDefined(d.vm()) {
			d.Broken("the VM did not start")
		}
		d.Until("the end of the outage", 2*time.Minute, recorded(func(vm *ledger.VM) bool { return vm.Outages[0].To == d.h.ID }))
		d.expect("haven explain {vm} --verbose", cli.ExitOK, "{host} lost power", "{host} failed; restarted on {host}")
		d.expect("haven downtime {vm}", cli.ExitOK, "not protected, so only the failures of its host", "!%")
		d.expect("haven downtime", cli.ExitOK, "!{vm}")
	})
}

func TestClosedIncidentKeepsItsCause(t *testing.T) {
	for cause, fault := range map[string]func(*desk){
		"a network failure":      func(d *desk) { d.Isolate(d.h, true) },
		"a failure of its agent": func(d *desk) { d.h.KillAgent() },
		"a loss of its storage":  func(d *desk) { d.Store(d.h, sim.StoreHangs) },
	} {
		t.Run(cause, func(t *testing.T) {
			whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
				fault(d)
				d.Sleep(40 * time.Second)
				d.HealAll()
				if !d.h.Up() {
					d.h.StartAgent()
				}
				d.untilReady()
				d.expect("haven incidents", cli.ExitOK, "{host} is healthy again after "+cause)
			})
		})
	}
}

// Ceph stalls for all hosts when one loses its power, and delivers that host's last heartbeats only afterwards.
func TestPulledPlugOnCephKeepsItsTime(t *testing.T) {
	onCeph(t, func(s cephSite) {
		if !s.watchdog {
			s.After(90*time.Second, func() { s.ConfirmDead(s.h) })
		}
		failed := time.Now()
		unplugHost(s.desk)
		var deadline time.Time
		for time.Since(failed) < 80*time.Second {
			s.Sleep(time.Second / 2)
			st, err := s.Status(s.at)
			if err != nil {
				continue // The master is being elected.
			}
			for _, about := range st.Summaries {
				deadline = checkAfterPulledPlug(s.desk, about, failed, deadline)
			}
		}
		s.Recovered(15*time.Minute, s.h.N())
		s.Sleep(5 * time.Second)
		if o := s.latestOutage(s.h.N()); o.AtLeast || o.From.Sub(failed).Abs() > 3*time.Second || o.DownBy.Sub(failed) > 6*time.Second {
			s.Broken("%s failed at %s; recorded is %+v", s.h.ID, failed, o)
		}
		s.expect("haven explain {host}", cli.ExitOK, `restarted on \S+ within`)
	})
}

var (
	stoppedAgo = regexp.MustCompile(`stopped (?:responding|reporting) (just now|(?:\d+ (?:min|s) )+)`)
	resetsIn   = regexp.MustCompile(`resets it in about ([^,]+),`)
)

// checkAfterPulledPlug checks one summary of the status. It returns the watchdog's deadline, as far as it has been shown.
func checkAfterPulledPlug(d *desk, about client.Summary, failed, deadline time.Time) time.Time {
	const slack = 6 * time.Second
	length := func(text string) time.Duration {
		l, err := time.ParseDuration(strings.NewReplacer("just now", "0s", " ", "", "min", "m").Replace(text))
		if err != nil {
			d.Broken("%v", err)
		}
		return l
	}
	if strings.Contains(about.Next, "repair its mounts") {
		d.Broken("%s: %s", about.Title, about.Next)
	}
	if m := stoppedAgo.FindStringSubmatch(about.Happened); m != nil && (time.Since(failed)-length(m[1])).Abs() > slack {
		d.Broken("after %s: %s", time.Since(failed), about.Happened)
	}
	m := resetsIn.FindStringSubmatch(about.Next)
	if m == nil {
		return deadline
	}
	shown := time.Now().Add(length(m[1]))
	if !deadline.IsZero() && shown.Sub(deadline) > slack {
		d.Broken("the countdown has gone back by %s: %s", shown.Sub(deadline), about.Next)
	}
	return shown
}
