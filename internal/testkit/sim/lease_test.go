package sim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// The aims for a pulled plug. A new master must count from its election, and collect reports before a start.
const (
	leaseProofWithin       = 20 * time.Second
	leaseMasterProofWithin = 25 * time.Second
	restartAfterProof      = 5 * time.Second
)

// withLeases is a site of three hosts with storage leases and BMCs.
func withLeases(s *sim.Scenario) { installed(3, setup.Plan{Lease: true})(s) }

// onlyLeases is that site without BMCs.
func onlyLeases(s *sim.Scenario) { withLeases(s); s.NoBMCs = true }

// leaseCase is a script for a site on which every host holds a lease.
type leaseCase struct {
	name   string
	setUp  func(*sim.Scenario) // onlyLeases by default
	long   bool                // it is left out with -short
	script func(*desk)
}

// playLeaseCases checks P12 in each case, and that the cluster recovers completely afterwards.
func playLeaseCases(t *testing.T, cases []leaseCase) {
	t.Helper()
	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			if tt.long && testing.Short() {
				t.Skip("it is left to the long tests")
			}
			if tt.setUp == nil {
				tt.setUp = onlyLeases
			}
			atDesk(t, func(s *sim.Scenario) { tt.setUp(s); s.Unsettled, s.Logs = false, true }, func(d *desk) {
				d.untilOnlyLeased(d.Hosts()...)
				d.CompareWithPlainLibvirt()
				d.Sleep(time.Second)
				tt.script(d)
			})
		})
	}
}

// untilOnlyLeased waits until these hosts' leases are in force and in the ledger, and no other running host has one.
func (d *desk) untilOnlyLeased(leased ...*sim.Host) {
	d.Until(fmt.Sprintf("%d storage leases", len(leased)), time.Minute, func() (ok bool) {
		d.Ledger(func(s *ledger.State) {
			ok = !slices.ContainsFunc(d.Hosts(), func(h *sim.Host) bool {
				if h.Boot() == "" || h.Witness {
					return false
				}
				want, known := slices.Contains(leased, h), s.Hosts[h.ID]
				return h.LeaseInForce() != want || known.Boot != h.Boot() || known.Lease.Held.Exists() != want
			})
		})
		return ok
	})
}

// commitsOf returns the events of the accepted commands of a type.
func commitsOf[C ledger.Command](d *desk) []sim.Event {
	return slices.DeleteFunc(d.Since(0, sim.Commit), func(e sim.Event) bool { return !committed[C](e) })
}

// untilCommitted returns when the first command of a type was accepted.
func untilCommitted[C ledger.Command](d *desk, limit time.Duration) time.Duration {
	if !d.Until(fmt.Sprintf("a %T", *new(C)), limit, func() bool { return len(commitsOf[C](d)) > 0 }) {
		return d.Now()
	}
	return commitsOf[C](d)[0].At
}

// untilRunsElsewhere waits until the VM of d.h runs on another host, whether or not d.h still has a copy.
func (d *desk) untilRunsElsewhere(limit time.Duration) {
	d.Until("the VM on another host", limit, func() bool {
		return slices.ContainsFunc(d.World.RunsOn(d.vm()), func(id haven.HostID) bool { return id != d.h.ID })
	})
}

func (d *desk) wantLeaseProof() {
	if why := proofDetail(d.Cluster, d.h); !strings.HasPrefix(why, string(haven.ProofLease)+": ") {
		d.Broken("proved by %q", why)
	}
	d.wantCount(sim.LateWriteRefused, 1)
}

func (d *desk) wantCount(what sim.What, want int) {
	if got := d.Count(what); got != want {
		d.Broken("%d events %s, want %d", got, what, want)
	}
}

// wantUndisturbed checks that all leases return, and that no VM was restarted and no lease revoked.
func (d *desk) wantUndisturbed() {
	d.untilOnlyLeased(d.Hosts()...)
	d.Calm(20 * time.Second)
	once(d.Cluster, 1, 1, 2, 3)
	commands(d.Cluster, 0)
	if len(commitsOf[ledger.RevokeLease](d)) > 0 {
		d.Broken("a lease was revoked")
	}
}

// wantNoCallForHelp checks that no notification has said that a recovery is held, or needs an operator.
func (d *desk) wantNoCallForHelp() {
	d.mail.mu.Lock()
	defer d.mail.mu.Unlock()
	for _, e := range d.mail.events {
		if slices.Contains([]string{"action-required", "fence-blocked", "held", "brake-holds", notify.KindHoldAlarm}, e.Kind) {
			d.Broken("a notification %s: %s", e.Kind, e.Text)
		}
	}
}

// untilResetAndBack waits until d.h has reset itself, and holds a lease again.
func (d *desk) untilResetAndBack() {
	d.Until("the reset", 90*time.Second, func() bool { return d.Count(sim.RevokedReset) > 0 })
	d.Recovered(time.Minute, d.h.N())
	d.untilOnlyLeased(d.Hosts()...)
	d.wantCount(sim.RevokedReset, 1)
}

func pullPlug(master bool) func(*desk) {
	return func(d *desk) {
		limit := leaseProofWithin
		if master {
			d.h, limit = d.Master(), leaseMasterProofWithin
		}
		pulled := d.Now()
		d.mail.take("brake-holds") // The start-up grace of the new cluster.
		d.h.PowerOff(true)
		proved := untilCommitted[ledger.ProveDead](d, limit)
		d.Recovered(restartAfterProof, d.h.N())
		d.t.Logf("proof after %s, restart after %s", proved-pulled, d.Now()-pulled)
		d.wantLeaseProof()
		d.Sleep(20 * time.Second)
		d.wantNoCallForHelp()
	}
}

func TestLeaseRecoversPulledPlug(t *testing.T) {
	witness := func(s *sim.Scenario) { onlyLeases(s); s.Hosts, s.Witnesses, s.VMs = 2, 1, 2 }
	twoStores := func(s *sim.Scenario) { onlyLeases(s); s.Stores, s.BlockStores = 2, 1 }
	five := func(s *sim.Scenario) { onlyLeases(s); s.Hosts, s.VMs = 5, 5 }
	playLeaseCases(t, []leaseCase{
		{name: "follower", script: pullPlug(false)},
		{name: "master", script: pullPlug(true)},
		{name: "follower with its BMC", setUp: withLeases, script: pullPlug(false)},
		{name: "master with its BMC", setUp: withLeases, script: pullPlug(true)},
		{name: "two hosts and a witness", setUp: witness, long: true, script: pullPlug(false)},
		{name: "a second store that is not on NFS", setUp: twoStores, script: pullPlug(false)},
		{name: "five hosts", setUp: five, long: true, script: pullPlug(true)},
	})
}

func TestLeaseDoesNotDelayBMC(t *testing.T) {
	for name, fail := range map[string]func(*sim.Host){
		"power loss": func(h *sim.Host) { h.PowerOff(false) },
		"hang":       func(h *sim.Host) { h.Freeze(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			took := map[bool]time.Duration{}
			for _, leased := range []bool{false, true} {
				s := sim.Scenario{Seed: 1, VMs: 3, Init: &setup.Plan{Lease: leased}, NFS: true, Leases: 90 * time.Second, PlainHelpers: true, Unsettled: true}
				s.Script = func(c *sim.Cluster) {
					c.Sleep(20 * time.Second)
					h, begun := c.Follower(), c.Now()
					if h.LeaseInForce() != leased {
						c.Broken("a lease is in force: %t", !leased)
					}
					fail(h)
					c.Recovered(20*time.Second, h.N())
					took[leased] = c.Now() - begun
				}
				run(t, s)
			}
			t.Logf("restart after %s with a lease, and after %s without", took[true], took[false])
			if took[true] > took[false]+time.Second { // The phases of the heartbeats differ.
				t.Error("the lease delays the restart")
			}
		})
	}
}

func TestLeaseOfHostThatReturns(t *testing.T) {
	localVMs := func(s *sim.Scenario) { onlyLeases(s); s.Datastores = []sim.Datastore{{Store: 1}, {Block: true}} }
	playLeaseCases(t, []leaseCase{
		{name: "before the revocation", script: func(d *desk) {
			d.Silence(d.h, true)
			d.Until("a closed gate", 11*time.Second, d.h.GateClosed)
			d.Sleep(time.Second)
			d.Silence(d.h, false)
			d.Until("an open gate", 3*time.Second, func() bool { return !d.h.GateClosed() })
			d.wantUndisturbed()
			d.wantCount(sim.LateWriteLands, 1)
		}},
		{name: "between the revocation and the proof", script: func(d *desk) {
			d.Silence(d.h, true)
			untilCommitted[ledger.RevokeLease](d, leaseProofWithin)
			d.Silence(d.h, false)
			d.untilResetAndBack()
		}},
		{name: "between the revocation and the proof, without its agent", long: true, script: func(d *desk) {
			d.Silence(d.h, true)
			d.h.KillAgent()
			untilCommitted[ledger.RevokeLease](d, leaseProofWithin)
			d.Silence(d.h, false)
			d.Until("the helper's reset", 90*time.Second, func() bool { return d.Count(sim.RevokedReset) > 0 })
			d.h.StartAgent()
			d.untilResetAndBack()
		}},
		{name: "after the proof", setUp: localVMs, script: func(d *desk) {
			local := d.h.N() + 3
			d.expected = fmt.Sprintf(`^P12 .*vm%d (ends on \S+ \(shutdown\)|is down)`, local) // The reset needs that.
			d.UserStart(d.h, local)
			d.Sleep(5 * time.Second)
			d.expect(fmt.Sprint("haven vm unprotect vm", local), 0)
			d.Sleep(20 * time.Second)
			d.untilOnlyLeased(d.Hosts()...)
			d.Silence(d.h, true)
			d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
			d.wantLeaseProof()
			d.Sleep(10 * time.Second)
			if !d.h.Machine.MayWrite(sim.VMID(local)) {
				d.Broken("the local VM does not run on the host that is cut off")
			}
			d.Silence(d.h, false)
			d.Until("the shutdown of the local VM", 20*time.Second, func() bool { return len(d.World.RunsOn(sim.VMID(local))) == 0 })
			d.wantCount(sim.RevokedReset, 0)
			d.untilResetAndBack()
		}},
		{name: "its QEMU was killed meanwhile", long: true, script: func(d *desk) {
			d.expected = `^P12 .* ends on \S+ \(destroyed\)`
			d.Silence(d.h, true)
			d.Until("a closed gate", 11*time.Second, d.h.GateClosed)
			d.Sleep(time.Second)
			d.h.Machine.UserDestroy(d.vm())
			d.untilRunsElsewhere(leaseProofWithin)
			d.wantLeaseProof()
			d.Silence(d.h, false)
			d.untilResetAndBack()
		}},
		{name: "after the proof, without its agent", long: true, script: func(d *desk) {
			d.Silence(d.h, true)
			d.h.KillAgent()
			d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
			d.Silence(d.h, false)
			d.Until("the helper's reset", 90*time.Second, func() bool { return d.Count(sim.RevokedReset) > 0 })
			d.h.StartAgent()
			d.untilResetAndBack()
		}},
		{name: "its kernel thaws after the proof", script: func(d *desk) {
			d.h.Freeze(true)
			d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
			d.wantLeaseProof()
			d.h.Freeze(false)
			d.untilResetAndBack()
		}},
		{name: "the master's kernel thaws after the proof", long: true, script: func(d *desk) {
			d.h = d.Master()
			d.h.Freeze(true)
			d.untilRunsElsewhere(leaseMasterProofWithin + restartAfterProof)
			d.h.Freeze(false)
			d.untilResetAndBack()
		}},
		{name: "its kernel thaws before the revocation", long: true, script: func(d *desk) {
			d.h.Freeze(true)
			d.Sleep(12 * time.Second)
			d.h.Freeze(false)
			d.wantUndisturbed()
			d.wantCount(sim.GateOpens, 1)
		}},
		{name: "only its storage, before the revocation", long: true, script: func(d *desk) {
			d.Silence(d.h, true)
			d.Until("a closed gate", 11*time.Second, d.h.GateClosed)
			d.Store(d.h, "")
			d.untilActionRequired(time.Minute, haven.HoldLeaseExpired)
			d.Isolate(d.h, false)
			d.wantUndisturbed()
		}},
		{name: "only its storage, after the proof", long: true, script: func(d *desk) {
			d.Silence(d.h, true)
			d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
			d.Store(d.h, "")
			d.Calm(time.Minute)
			d.Isolate(d.h, false)
			d.untilResetAndBack()
		}},
	})
}

// untilActionRequired waits until the master's status asks for an operator, for this reason.
func (d *desk) untilActionRequired(limit time.Duration, reason string) {
	d.poll("a call for an operator: "+reason, limit, func() bool {
		all, _ := required(d.Cluster)
		return len(all) == 1 && all[0].Reason == reason
	})
}

func (d *desk) rebootNAS(length time.Duration) {
	d.AllStores(sim.StoreHangs)
	d.Sleep(length)
	d.RestartNFS()
	d.AllStores("")
}

// wantNoStall checks that no gate has ever closed, and then that the cluster is as before.
func (d *desk) wantNoStall() {
	d.wantUndisturbed()
	d.wantCount(sim.GateCloses, 0)
}

func deadAgentAndNAS(master bool, agentFirst time.Duration) func(*desk) {
	return func(d *desk) {
		if master {
			d.h = d.Master()
		}
		d.After(max(0, -agentFirst), d.h.KillAgent)
		d.Sleep(max(0, agentFirst))
		d.rebootNAS(45 * time.Second)
		d.Calm(20 * time.Second)
		d.h.StartAgent()
		d.wantNoStall()
	}
}

func TestLeaseDoesNoHarm(t *testing.T) {
	switchReboots := func(d *desk) {
		d.cutEveryPath(true)
		d.Sleep(40 * time.Second)
		for _, h := range d.allBut(d.h) {
			d.Silence(h, false)
			d.CutFromBMCs(h, false)
		}
		d.Calm(100 * time.Second)
		d.cutEveryPath(false)
		d.wantUndisturbed()
		d.wantCount(sim.GateOpens, 3)
	}
	playLeaseCases(t, []leaseCase{
		{name: "the switch reboots, and a port is late", script: switchReboots},
		{name: "the same with BMCs", setUp: withLeases, long: true, script: switchReboots},
		{name: "the NAS reboots", script: func(d *desk) { d.rebootNAS(45 * time.Second); d.wantNoStall() }},
		{name: "an agent is dead", script: func(d *desk) {
			d.h.KillAgent()
			d.Calm(30 * time.Second)
			d.h.StartAgent()
			d.wantNoStall()
		}},
		{name: "an agent dies, then the NAS reboots", long: true, script: deadAgentAndNAS(false, 20*time.Second)},
		{name: "the NAS reboots, then an agent dies", long: true, script: deadAgentAndNAS(false, -20*time.Second)},
		{name: "both at once", long: true, script: deadAgentAndNAS(false, 0)},
		{name: "both at once on the master", script: deadAgentAndNAS(true, 0)},
		{name: "the NAS reboots, then the master's agent dies", long: true, script: deadAgentAndNAS(true, -20*time.Second)},
		{name: "the quorum is lost, then the NAS reboots", long: true, script: func(d *desk) {
			for _, h := range d.allBut(d.h) {
				h.KillAgent()
			}
			d.Sleep(15 * time.Second)
			d.rebootNAS(30 * time.Second)
			for _, h := range d.Hosts() {
				h.StartAgent()
			}
			d.wantNoStall()
		}},
		{name: "a host is isolated", long: true, script: func(d *desk) {
			d.Isolate(d.h, true)
			d.Calm(time.Minute)
			d.Isolate(d.h, false)
			d.wantNoStall()
		}},
		{name: "a host loses its storage", long: true, script: func(d *desk) {
			d.Store(d.h, sim.StoreHangs)
			d.Calm(time.Minute)
			d.Store(d.h, "")
			d.wantNoStall()
		}},
		{name: "each host is upgraded", script: func(d *desk) {
			for _, h := range d.Hosts() {
				h.KillHelper()
				h.KillAgent()
				d.Sleep(2 * time.Second)
				h.StartHelper()
				h.StartAgent()
				d.Sleep(5 * time.Second)
				d.untilOnlyLeased(d.Hosts()...)
			}
			d.wantNoStall()
		}},
		{name: "an agent is stopped, then its helper", long: true, script: func(d *desk) {
			d.h.StopAgent()
			d.h.KillHelper()
			d.Calm(40 * time.Second)
			d.h.StartHelper()
			d.h.StartAgent()
			d.wantNoStall()
		}},
		{name: "a helper is dead, then its agent", long: true, script: func(d *desk) {
			d.h.KillHelper()
			d.untilOnlyLeased(d.allBut(d.h)...)
			d.h.KillAgent()
			d.Calm(40 * time.Second)
			d.h.StartHelper()
			d.h.StartAgent()
			d.wantNoStall()
		}},
	})
}

func TestLeaseWithoutAgentAndHelper(t *testing.T) {
	watchdogs := func(s *sim.Scenario) { onlyLeases(s); s.Init.Watchdog = true }
	playLeaseCases(t, []leaseCase{
		{name: "an operator is called", script: func(d *desk) {
			d.h.KillHelper()
			d.h.KillAgent()
			d.untilActionRequired(time.Minute, haven.HoldLeaseExpired)
			d.h.StartHelper()
			d.Until("an open gate", 5*time.Second, func() bool { return !d.h.GateClosed() })
			d.h.StartAgent()
			d.wantUndisturbed()
		}},
		{name: "the watchdog resets the host", setUp: watchdogs, long: true, script: func(d *desk) {
			d.expected = "^P12 .* the watchdog resets" // It does so without a lease too.
			d.untilOnlyArmed(d.Hosts()...)
			d.h.KillHelper()
			d.h.KillAgent()
			d.Until("the reset", 20*time.Second, func() bool { return d.Count(sim.WatchdogFired) > 0 })
			d.h.StartAgent()
			d.Recovered(time.Minute, d.h.N())
		}},
	})
}

func TestLeaseProofIsResumed(t *testing.T) {
	five := func(s *sim.Scenario) { onlyLeases(s); s.Hosts, s.VMs = 5, 5 }
	releaseFailsFor := func(length time.Duration) func(*desk) {
		return func(d *desk) {
			d.BreakNFSCalls(true)
			d.Silence(d.h, true)
			untilCommitted[ledger.RevokeLease](d, leaseProofWithin)
			d.Calm(length)
			d.BreakNFSCalls(false)
			d.untilRunsElsewhere(time.Minute)
			d.wantLeaseProof()
		}
	}
	playLeaseCases(t, []leaseCase{
		{name: "the master's agent restarts after the revocation", script: func(d *desk) {
			d.Once(committed[ledger.RevokeLease], func(sim.Event) { killFor(d.Cluster, d.at, 2*time.Second) })
			d.Silence(d.h, true)
			d.untilRunsElsewhere(time.Minute)
			d.wantLeaseProof()
		}},
		{name: "the master's agent dies during the release", setUp: five, long: true, script: func(d *desk) {
			d.Once(sim.Is(sim.LocksReleased), func(sim.Event) { d.at.KillAgent() })
			d.Silence(d.h, true)
			d.untilRunsElsewhere(time.Minute)
			d.wantLeaseProof()
		}},
		{name: "the master's plug is pulled after the revocation", setUp: five, long: true, script: func(d *desk) {
			d.Silence(d.h, true)
			untilCommitted[ledger.RevokeLease](d, leaseProofWithin)
			d.at.PowerOff(true)
			d.untilRunsElsewhere(time.Minute)
			d.Recovered(time.Minute, d.at.N())
		}},
		{name: "the release fails at first", script: releaseFailsFor(10 * time.Second)},
		{name: "the release fails for minutes", long: true, script: releaseFailsFor(4 * time.Minute)},
	})
}

func TestLeaseIsWithdrawn(t *testing.T) {
	secondDatastore := func(s *sim.Scenario) { onlyLeases(s); s.Datastores = []sim.Datastore{{Store: 1}, {Block: true}} }
	playLeaseCases(t, []leaseCase{
		{name: "for a VM that is not on NFS", setUp: secondDatastore, script: func(d *desk) {
			d.UserStart(d.h, d.h.N()+3)
			d.untilOnlyLeased(d.allBut(d.h)...)
			d.Silence(d.h, true)
			d.Calm(30 * time.Second)
			d.untilActionRequired(time.Minute, haven.HoldNoDevice)
			d.wantCount(sim.GateCloses, 0)
		}},
		{name: "too late for a VM that is not on NFS", setUp: secondDatastore, long: true, script: func(d *desk) {
			d.Once(committed[ledger.ProtectVM], func(sim.Event) { d.After(0, func() { d.Silence(d.h, true) }) })
			d.UserStart(d.h, d.h.N()+3)
			d.Sleep(5 * time.Second)
			d.Calm(time.Minute)
			d.wantCount(sim.GateCloses, 1)
			d.untilActionRequired(time.Minute, haven.HoldNoDevice)
			d.Silence(d.h, false)
			d.untilOnlyLeased(d.allBut(d.h)...)
			once(d.Cluster, 1, d.h.N(), d.h.N()+3)
		}},
		{name: "while recovery is disarmed", script: func(d *desk) {
			d.expect("haven disarm --reason switch", 0)
			d.untilOnlyLeased()
			d.outlastsSwitchOutage(20 * time.Second)
			d.expect("haven arm", 0)
			d.wantNoStall()
		}},
		{name: "in maintenance", long: true, script: func(d *desk) {
			d.expect("haven maintenance on {host}", 0)
			d.untilOnlyLeased(d.allBut(d.h)...)
			d.expect("haven maintenance off {host}", 0)
			d.wantNoStall()
		}},
		{name: "when the others would have no quorum", long: true, script: func(d *desk) {
			d.h.PowerOff(true)
			d.Recovered(time.Minute, d.h.N())
			d.untilOnlyLeased()
			d.h.PowerOn()
			d.Sleep(10 * time.Second)
			d.untilOnlyLeased(d.Hosts()...)
		}},
		{name: "when the setting is turned off", setUp: withLeases, script: func(d *desk) {
			d.expect("haven config set fencing.lease=false", 0)
			d.untilOnlyLeased()
			d.Until("the removal of the gates", 10*time.Second, func() bool { return !slices.ContainsFunc(d.Hosts(), (*sim.Host).HasGate) })
			d.expect("haven config set fencing.lease=true", 0)
			d.wantNoStall()
			pullPlug(false)(d)
		}},
	})
}

// slowGate is a gate whose checks take 20 s while slow is set.
type slowGate struct {
	selffence.Gate
	slow *atomic.Bool
}

func (g slowGate) Enforce(ctx context.Context, vms selffence.GatedVMs) (*lease.State, error) {
	if g.slow.Load() {
		sleep.For(ctx, 20*time.Second)
	}
	return g.Gate.Enforce(ctx, vms)
}

// withHelperCalls is onlyLeases with a change to the master's calls to the helpers.
func withHelperCalls(change func(fence.HelperLeaseEnd) fence.HelperLeaseEnd) func(*sim.Scenario) {
	return func(s *sim.Scenario) {
		onlyLeases(s)
		wrap := s.Wrap
		s.Wrap = func(h *sim.Host, deps *agent.Deps) {
			if wrap != nil {
				wrap(h, deps)
			}
			deps.EndLease = change(deps.EndLease)
		}
	}
}

// A busy agent's calls time out long before those of its helper, which does much less.
func TestHostWithLateReportsKeepsItsLease(t *testing.T) {
	var late atomic.Bool
	helperAnswers := withHelperCalls(func(call fence.HelperLeaseEnd) fence.HelperLeaseEnd {
		return func(ctx context.Context, host haven.HostID, r lease.Record) (lease.Reply, error) {
			if late.Load() {
				return lease.Reply{Boot: r.Boot}, nil
			}
			return call(ctx, host, r)
		}
	})
	playLeaseCases(t, []leaseCase{{name: "for six seconds", setUp: helperAnswers, script: func(d *desk) {
		late.Store(true)
		repair := d.BreakPath(sim.PathFault{From: d.h})
		d.Sleep(6 * time.Second)
		repair()
		late.Store(false)
		d.Sleep(20 * time.Second)
		if ended := commitsOf[ledger.EndLease](d); len(ended) > 0 {
			d.Broken("%d leases have ended", len(ended))
		}
		d.wantUndisturbed()
	}}})
}

func TestBusyHostKeepsItsLease(t *testing.T) {
	var slow atomic.Bool
	busy := func(s *sim.Scenario) {
		onlyLeases(s)
		wrap := s.Wrap
		s.Wrap = func(h *sim.Host, deps *agent.Deps) {
			if wrap != nil {
				wrap(h, deps)
			}
			deps.Gate = slowGate{deps.Gate, &slow}
		}
	}
	playLeaseCases(t, []leaseCase{{name: "slow checks and a stall", setUp: busy, script: func(d *desk) {
		slow.Store(true)
		d.Sleep(time.Minute)
		d.h.Freeze(true)
		d.Sleep(6 * time.Second)
		d.h.Freeze(false)
		d.Sleep(20 * time.Second)
		if ended := commitsOf[ledger.EndLease](d); len(ended) > 0 {
			d.Broken("%d leases have ended", len(ended))
		}
		d.Silence(d.h, true)
		d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
		d.wantLeaseProof()
		slow.Store(false)
	}}})
}

func TestTwoHostsGetNoLease(t *testing.T) {
	atDesk(t, installed(2, setup.Plan{Lease: true}), func(d *desk) {
		d.Sleep(20 * time.Second)
		d.outlastsSwitchOutage(20 * time.Second)
		d.wantCount(sim.GateCloses, 0)
		if len(commitsOf[ledger.DeclareLease](d)) > 0 {
			d.Broken("one of two hosts has declared a lease")
		}
	})
}

// The gates would close while the disks still work, if only the management network and the store failed.
func TestNoLeaseWithoutAStoreOnTheNFSServer(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { withLeases(s); s.PoolApart, s.BlockStores = true, 1 }, func(d *desk) {
		d.Sleep(20 * time.Second)
		d.untilOnlyLeased()
		d.expect("haven hosts "+string(d.h.ID), 0, "has disks of its VMs in "+sim.Pool+", but no store")
	})
}

// Nothing could open the gate if the agent died during an outage of the NAS.
func TestNoLeaseWhileTheMasterCannotUseTheHelper(t *testing.T) {
	var blocked atomic.Value
	firewall := withHelperCalls(func(call fence.HelperLeaseEnd) fence.HelperLeaseEnd {
		return func(ctx context.Context, host haven.HostID, r lease.Record) (lease.Reply, error) {
			if blocked.Load() == host {
				return lease.Reply{}, errors.New("no route to host")
			}
			return call(ctx, host, r)
		}
	})
	atDesk(t, firewall, func(d *desk) {
		blocked.Store(d.h.ID)
		d.Sleep(30 * time.Second)
		d.expect("haven hosts "+string(d.h.ID), 0, "the master cannot use its helper: no route to host")
		blocked.Store(haven.HostID(""))
		d.untilOnlyLeased(d.Hosts()...)
	})
}

// No master answers such a host, so it would wait for ever, and an operator might open its gate.
func TestRemovedHostWithAClosedGateResets(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { onlyLeases(s); s.Hosts, s.VMs = 4, 4 }, func(d *desk) {
		d.untilOnlyLeased(d.Hosts()...)
		d.Sleep(time.Second)
		d.Silence(d.h, true)
		d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
		d.Sleep(10 * time.Second)
		d.expect("haven host remove "+string(d.h.ID), 0)
		d.Silence(d.h, false)
		d.Until("the reset", time.Minute, func() bool { return d.Count(sim.RevokedReset) > 0 })
	})
}
