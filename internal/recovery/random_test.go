package recovery

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// runHangAndFence builds a cluster in which a host hangs and is fenced, and runs it until nothing is left to do.
func runHangAndFence(w *world) {
	for _, id := range []haven.HostID{"a", "b", "c"} {
		w.addHost(id, haven.RoleHypervisor)
	}
	w.addVM("web", w.hosts["a"], 1024)
	w.addVM("db", w.hosts["a"], 1024)
	w.run(10 * time.Second)
	w.hosts["a"].network, w.hosts["a"].verdict = false, haven.VerdictFailed
	w.run(2 * time.Minute)
}

// unsettled returns what is wrong once all faults are over.
func unsettled(w *world) []string {
	problems := slices.Clone(w.violations)
	for id, wanted := range w.wantedRunning {
		vm, at := w.state.VMs[id], w.running(id)
		switch {
		case vm == nil:
			problems = append(problems, fmt.Sprintf("P7: %s was forgotten", w.names[id]))
		case (vm.Desired == ledger.DesiredRunning) != wanted:
			// Its user started or stopped it on a host that never reported again.
		case wanted && (vm.Phase != ledger.PhaseOwned || len(at) != 1 || at[0] != vm.Owner):
			problems = append(problems, fmt.Sprintf("P7: %s runs on %v; the ledger has %+v", w.names[id], at, vm))
		case wanted && vm.Hold.Reason != "":
			problems = append(problems, fmt.Sprintf("P9: %s runs and is held: %+v", w.names[id], vm.Hold))
		case !wanted && len(at) > 0:
			problems = append(problems, fmt.Sprintf("%s was stopped by its user and runs on %v", w.names[id], at))
		}
	}
	for _, in := range w.state.OpenIncidents() {
		problems = append(problems, fmt.Sprintf("P7: incident %s about %s is %s, held %+v", in.ID, in.Boot, in.Step, in.Hold))
	}
	return problems
}

// P7: the master dies after any ledger entry, before its actions or during them, and the next master finishes. Or the
// entry is not committed.
func TestNextMasterFinishesAfterAnyLedgerEntry(t *testing.T) {
	t.Run("off", func(t *testing.T) { failMasterAtEachEntry(t, haven.ActionOff) })
	t.Run("reboot", func(t *testing.T) { failMasterAtEachEntry(t, haven.ActionReboot) })
}

func failMasterAtEachEntry(t *testing.T, action haven.FenceAction) {
	probe := newWorld()
	probe.cfg.Action = action
	probe.m = New(probe.cfg)
	entries := 0
	probe.commit = func([]ledger.Command) bool { entries++; return true }
	if runHangAndFence(probe); len(unsettled(probe)) > 0 || entries < 8 {
		t.Fatalf("%d entries, %v", entries, unsettled(probe))
	}
	failures := map[string]func(w *world) bool{
		"after the entry, before the actions": func(w *world) bool { w.after(0, w.newMaster); return true },
		"a moment later":                      func(w *world) bool { w.after(10*time.Millisecond, w.newMaster); return true },
		"with the entry":                      func(w *world) bool { w.after(0, w.newMaster); return false },
		"twice":                               func(w *world) bool { w.after(0, w.newMaster); w.after(30*time.Millisecond, w.newMaster); return true },
		"and is elected again": func(w *world) bool {
			w.self = "again" // the actions of its earlier term still finish, and it gets their results
			w.after(10*time.Millisecond, w.newMaster)
			return true
		},
		"only the entry is lost": func(*world) bool { return false },
	}
	for name, fail := range failures {
		t.Run(name, func(t *testing.T) {
			for at := 1; at <= entries; at++ {
				w := newWorld()
				w.cfg.Action = action
				w.m = New(w.cfg)
				var transcript strings.Builder
				w.log = func(format string, args ...any) {
					fmt.Fprintf(&transcript, "%s %s\n", w.clock(), fmt.Sprintf(format, args...))
				}
				n := 0
				w.commit = func([]ledger.Command) bool {
					if n++; n == at {
						w.log("--- here")
						return fail(w)
					}
					return true
				}
				runHangAndFence(w)
				problems := unsettled(w)
				for _, in := range w.state.Incidents {
					if len(in.Attempts) > 1 {
						problems = append(problems, fmt.Sprintf("%d power-offs for one hang", len(in.Attempts)))
					}
				}
				if len(problems) > 0 {
					t.Fatalf("at entry %d of %d: %v\n%s", at, entries, problems, transcript.String())
				}
			}
		})
	}
}

// chaos is a world in which everything may be late, lost or wrong, except that no host falsifies an observation.
type chaos struct {
	*world
	t          *rapid.T
	rng        *rand.Rand
	faultsOver bool
	hosts      []haven.HostID
	past       map[haven.HostID]HostView
	outside    int // VMs that retryHeldVMs released
}

func newChaos(t *rapid.T) *chaos {
	c := &chaos{
		world: newWorld(), t: t, rng: rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1)),
		hosts: []haven.HostID{"a", "b", "c", "d"}, past: map[haven.HostID]HostView{},
	}
	for _, id := range c.hosts {
		c.addHost(id, haven.RoleHypervisor)
	}
	for i := range 4 {
		c.policies[c.addVM(fmt.Sprint("v", i), c.world.hosts[c.hosts[i%2]], 1024)] = haven.Policy{
			IOError:   []haven.IOErrorPolicy{haven.IOErrorReport, haven.IOErrorResume, haven.IOErrorRestart, haven.IOErrorResume}[i],
			Heartbeat: []haven.HeartbeatPolicy{haven.HeartbeatOff, haven.HeartbeatRestart, haven.HeartbeatReset, haven.HeartbeatReset}[i],
		}
	}
	for _, id := range c.hosts {
		c.cfg.editHost(id, func(hc *HostConfig) { hc.StopsIsolated, hc.StopsStorageLost = true, true })
	}
	c.cfg.StorageLostDelay, c.cfg.ShutdownTimeout, c.cfg.Failback = 5*time.Second, 10*time.Second, rapid.Bool().Draw(t, "failback")
	for i, id := range c.hosts {
		policy := []ShutdownPolicy{ShutdownFreeze, ShutdownFailover, ShutdownMigrate, ShutdownMigrate}[i]
		c.cfg.editHost(id, func(hc *HostConfig) { hc.OnShutdown = policy })
	}
	c.cfg.Action = rapid.SampledFrom([]haven.FenceAction{haven.ActionOff, haven.ActionReboot}).Draw(t, "action")
	c.m = New(c.cfg)
	c.run(10 * time.Second)
	c.delay = func(Action) time.Duration {
		if c.faultsOver || c.rng.IntN(4) > 0 {
			return 20 * time.Millisecond
		}
		return time.Duration(c.rng.IntN(3000)) * time.Millisecond
	}
	c.fence = func(*host) (bool, time.Duration, string) {
		return c.faultsOver || c.rng.IntN(2) == 0, time.Duration(c.rng.IntN(6000)) * time.Millisecond, "random result"
	}
	c.commit = func([]ledger.Command) bool {
		c.checkAbsenceSurvey()
		return c.faultsOver || c.rng.IntN(30) > 0
	}
	c.editView = func(id haven.HostID, fresh HostView) HostView {
		old, ok := c.past[id]
		if c.faultsOver || !ok || c.rng.IntN(3) == 0 {
			c.past[id] = fresh
			return fresh
		}
		// A verdict and its subject are from one moment, and so is a report.
		old.SuspectedFor = fresh.SuspectedFor
		return old
	}
	return c
}

// checkAbsenceSurvey compares the shortcut for "absent on all hosts" with the hosts' individual answers (P1).
func (c *chaos) checkAbsenceSurvey() {
	r := c.m.inventories.survey
	for id, vm := range c.state.VMs {
		if vm.Phase != ledger.PhaseFreed || r.absent == nil || !r.since.After(c.m.inventories.phases[id].since) || r.present[id] {
			continue
		}
		if answers := c.m.inventories.presenceOf(c.state, vm); !answers.complete() || len(answers.present) > 0 || !slices.Equal(answers.absent, r.absent) {
			c.violation("P1: %s counts as absent everywhere, but the hosts report %+v", c.names[id], answers)
		}
	}
}

func (c *chaos) int(n int, what string) int { return rapid.IntRange(0, n-1).Draw(c.t, what) }

func (c *chaos) host(what string) *host { return c.world.hosts[c.hosts[c.int(len(c.hosts), what)]] }

func (c *chaos) vm() haven.VMID { return vmID(fmt.Sprint("v", c.int(4, "VM"))) }

// at returns the host on which a VM runs, if there is exactly one and no start is pending there.
func (c *chaos) at(id haven.VMID) *host {
	if on := c.running(id); len(on) == 1 && !c.world.hosts[on[0]].starting[id] {
		return c.world.hosts[on[0]]
	}
	return nil
}

// event applies one random event.
func (c *chaos) event() {
	h := c.host("host")
	kind := c.int(28, "event")
	c.log("=== event %d on %s", kind, h.id)
	switch kind {
	case 0: // a power cut that is detected
		c.off(h)
		h.verdict = haven.VerdictFailed
	case 1: // BMC readings confirm that it is off
		if !h.on {
			h.verdict = haven.VerdictDead
		}
	case 2:
		c.bootHost(h)
		h.network = true
	case 3: // its network fails, and the detector may be wrong about it
		h.network = false
		h.verdict = []haven.Verdict{haven.VerdictSuspect, haven.VerdictFailed, haven.VerdictPartitioned, haven.VerdictUnknown}[c.int(4, "verdict")]
	case 4:
		h.network = true
		if h.on {
			h.verdict = ""
		}
	case 21: // it arms its watchdog, or the watchdog has reset it and the countdown has ended
		if h.on {
			c.declareWatchdog(h)
		} else if l := c.state.Hosts[h.id]; l.Boot == h.boot && l.Watchdog.Armed() {
			c.fireWatchdog(h)
			h.verdict = haven.VerdictFailed
		}
	case 5: // the agent dies, and comes back, perhaps without its directory
		h.agent, h.registered = false, false
		lost := c.int(4, "loses its directory") == 0
		c.after(time.Duration(c.rng.IntN(4000))*time.Millisecond, func() {
			if h.on && !h.agent {
				h.agent = true
				if h.inc++; lost {
					h.state += "x"
					clear(h.orders)
				}
			}
		})
	case 6:
		h.onOrder = []string{"", "", "refuse", "fail", "lose"}[c.int(5, "orders")]
	case 7:
		h.startTakes = time.Duration(c.int(30, "start takes")) * time.Second
	case 8:
		h.partial = !h.partial
	case 9:
		h.ignoresRequests = !h.ignoresRequests
	case 10, 11:
		c.newMaster()
		c.self = []haven.HostID{"m", "again"}[c.int(2, "again")]
	case 12: // a user stops or starts a VM
		id := c.vm()
		if on := c.at(id); on != nil {
			c.wantedRunning[id] = false
			c.set(on, id, haven.VMShutOff, "destroyed")
		} else if vm := c.state.VMs[id]; vm != nil && vm.Desired == ledger.DesiredStopped && vm.Phase == ledger.PhaseOwned {
			if o := c.world.hosts[vm.Owner]; o.on && o.boot == vm.OwnerBoot && !o.starting[id] {
				c.wantedRunning[id] = true
				c.set(o, id, haven.VMRunning, "")
			}
		}
	case 13:
		if id := c.vm(); c.at(id) != nil {
			c.set(c.at(id), id, haven.VMCrashed, "crashed")
		}
	case 26: // a disk fails or a guest hangs; the VM may recover by itself, or fail again at once
		id := c.vm()
		h.onRemediation = []string{"", "", "refuse", "fails-again", "forget"}[c.int(5, "remediations")]
		if on := c.at(id); on != nil && on.vms[id].State == haven.VMRunning {
			if trouble := c.int(3, "trouble"); trouble < 2 {
				c.set(on, id, haven.VMPaused, []string{"io-error", "watchdog"}[trouble])
			} else {
				on.hungGuests[id] = true
			}
			c.after(time.Duration(c.rng.IntN(30000))*time.Millisecond, func() {
				delete(on.hungGuests, id)
				if on.on && on.vms[id].State == haven.VMPaused {
					c.set(on, id, haven.VMRunning, "unpaused")
				}
			})
		}
	case 14: // a migration by hand
		id := c.vm()
		from, to := c.at(id), h
		if from == nil || from == to || !to.on || to.vms[id].State.Present() && to.vms[id].State != "" {
			return
		}
		c.migrate(id, from, to)
	case 22: // an operator requests or cancels a migration
		_ = c.apply(ledger.AskMove{VM: c.vm(), Cancel: c.int(4, "cancel") == 0, Request: ledger.MoveRequest{To: []haven.HostID{"", h.id}[c.int(2, "to")], By: "op", At: c.now}})
	case 23: // planned work
		how := []ledger.MaintenanceVMs{ledger.MaintenanceMigrate, ledger.MaintenanceMigrate, ledger.MaintenanceShutdown}[c.int(3, "how")]
		_ = c.apply(ledger.SetMaintenance{Host: h.id, On: true, VMs: how, By: "op", At: c.now})
	case 24: // it begins or cancels a clean shutdown
		if h.on && h.agent {
			h.leave = []haven.LeaveReason{haven.LeaveShutdown, haven.LeaveShutdown, haven.LeaveNone}[c.int(3, "leave")]
		}
	case 27: // it has shut down, and its BMC proves that it is off
		c.off(h)
		h.leave, h.verdict, h.readOff = haven.LeaveShutdown, haven.VerdictShutdown, true
	case 25:
		h.onMove, h.moveTakes = []string{"", "", "fail", "lost", "mute"}[c.int(5, "moves")], time.Duration(c.int(8, "move takes"))*time.Second
	case 16: // an operator begins or ends a maintenance
		_ = c.apply(ledger.SetMaintenance{Host: h.id, On: c.int(2, "on") == 0, AllowStartElsewhere: c.int(4, "let go") == 0, By: "op", At: c.now})
	case 17:
		_ = c.apply(ledger.SetArmed{Armed: c.int(2, "arm") == 0, Now: c.int(3, "now") == 0, By: "op", At: c.now})
	case 18: // its storage is lost, and a response is configured
		if h.network && h.on {
			h.verdict = haven.VerdictStorageLost
			h.onStop = []string{"", "", "stuck", "forget"}[c.int(4, "stops")]
		}
	case 19: // it is cut off, and stops its VMs as configured
		if h.on && h.agent {
			h.network, h.verdict = false, haven.VerdictIsolated
			c.after(time.Duration(c.rng.IntN(9000))*time.Millisecond, func() { c.release(h) })
		}
	case 20:
		h.quarantine = []string{"", "flapping"}[c.int(2, "quarantine")]
	case 15: // a heartbeat with the current list of VMs
		b := &knowledge.Heartbeat{Complete: c.int(4, "complete") > 0, Boot: h.boot, Listed: at(c.now.Add(-time.Second))}
		for id, info := range h.vms {
			if info.State.Present() {
				b.VMs = append(b.VMs, id)
			}
		}
		for id := range h.starting {
			b.VMs = append(b.VMs, id)
		}
		if h.heartbeat = b; !h.on || len(h.starting) > 0 {
			h.heartbeat = nil
		}
	}
}

// release simulates an isolated host that stops its VMs, unless the isolation has ended. It then writes a heartbeat.
func (c *chaos) release(h *host) {
	if h.network || !h.on || !h.agent || len(h.starting) > 0 {
		return
	}
	b := &knowledge.Heartbeat{Complete: true, Boot: h.boot, Listed: at(c.now), StoppingForIsolation: true}
	for id, info := range h.vms {
		switch {
		case info.State == haven.VMRunning && c.rng.IntN(5) > 0:
			h.released[id] = true
			c.set(h, id, haven.VMShutOff, "destroyed")
		case info.State.Present():
			b.VMs = append(b.VMs, id)
		}
	}
	h.heartbeat = b
}

func (c *chaos) migrate(id haven.VMID, from, to *host) {
	boot := to.boot
	c.set(from, id, haven.VMMigrating, "")
	info := from.vms[id]
	info.State = haven.VMIncoming
	to.vms[id] = info
	c.after(time.Duration(c.rng.IntN(8000))*time.Millisecond, func() {
		alive := from.on && from.vms[id].State == haven.VMMigrating
		arrived := to.on && to.boot == boot && to.vms[id].State == haven.VMIncoming
		switch {
		case alive && arrived:
			c.set(from, id, haven.VMShutOff, "migrated")
			c.set(to, id, haven.VMRunning, "")
		case alive:
			c.set(from, id, haven.VMRunning, "")
		case arrived:
			c.set(to, id, haven.VMShutOff, "failed")
		}
	})
}

// heal ends all faults and gives the Machine time to recover.
func (c *chaos) heal() {
	c.log("=== healed")
	c.faultsOver = true
	_ = c.apply(ledger.SetArmed{Armed: true, By: "op", At: c.now})
	for _, id := range c.hosts {
		_ = c.apply(ledger.SetMaintenance{Host: id, By: "op", At: c.now})
		h := c.world.hosts[id]
		h.quarantine, h.onStop, h.onMove, h.onRemediation, h.leave = "", "", "", "", haven.LeaveNone
		for vm, info := range h.vms {
			if info.State == haven.VMStopping { // the process leaves the kernel
				c.set(h, vm, haven.VMShutOff, "destroyed")
			}
		}
	}
	for _, id := range c.hosts {
		h := c.world.hosts[id]
		h.network, h.partial, h.ignoresRequests, h.onOrder, h.startTakes, h.heartbeat = true, false, false, "", 300*time.Millisecond, nil
		lostOrder := slices.ContainsFunc(c.state.VMIDs(), func(id haven.VMID) bool {
			vm := c.state.VMs[id]
			return vm.Phase == ledger.PhaseOrdered && vm.Owner == h.id && vm.Order.TargetState != h.state
		})
		if !h.on || c.state.Hosts[id].HasProof() || lostOrder { // an operator boots these
			c.bootHost(h)
		}
		if h.agent, h.verdict = true, ""; !h.registered {
			c.register(h)
		}
	}
	for range 180 {
		if c.run(time.Minute); len(unsettled(c.world)) == 0 {
			break
		}
		c.retryHeldVMs()
	}
	c.run(time.Minute) // The state must be stable.
}

// retryHeldVMs simulates an operator who retries each VM that is held because it may run outside the cluster, and who
// knows that it does not.
func (c *chaos) retryHeldVMs() {
	for _, id := range c.state.VMIDs() {
		if vm := c.state.VMs[id]; vm.MayRunUnseen() && len(c.running(id)) == 0 {
			c.outside++
			_ = c.apply(ledger.RetryVM{VM: id, Epoch: vm.Epoch, By: "op", At: c.now})
		}
	}
}

// P1, P2, P7, P8: random faults, late and lost answers, lost entries and changing masters. No VM runs twice and no proof
// is false. In the end all VMs run and every incident is closed.
func TestRandomFaultsKeepTheSafetyRules(t *testing.T) {
	orders, proofs, outside, runs := 0, 0, 0, 0
	property.Check(t, func(t *rapid.T) {
		c := newChaos(t)
		defer func() { outside, runs = outside+c.outside, runs+1 }()
		var transcript strings.Builder
		c.log = func(format string, args ...any) {
			line := fmt.Sprintf(format, args...)
			fmt.Fprintf(&transcript, "%s %s\n", c.clock(), line)
			if strings.HasPrefix(line, "ledger order") && strings.Contains(line, " to ") {
				orders++
			}
			if strings.Contains(line, "is proved dead") {
				proofs++
			}
		}
		for range rapid.IntRange(1, 25).Draw(t, "events") {
			c.event()
			c.run(time.Duration(c.int(6000, "pause")) * time.Millisecond)
		}
		c.heal()
		if problems := unsettled(c.world); len(problems) > 0 {
			t.Fatalf("%s\n%s", strings.Join(problems, "\n"), transcript.String())
		}
	}, func(lacks property.Lacks) {
		if !testing.Short() && (orders < 20 || proofs < 5) {
			lacks("too little happened: %d orders, %d proofs", orders, proofs)
		}
	})
	t.Logf("%d orders, %d proofs; in %d runs %d VMs were held because they might run outside", orders, proofs, runs, outside)
}
