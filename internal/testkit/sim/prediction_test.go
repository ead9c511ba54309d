package sim_test

import (
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// The terms on which a prediction is compared with the outcome; see docs/dev/testing.md.
const (
	// noticedWithin is how old a fault must be for a prediction to reflect it.
	noticedWithin = time.Minute
	// unknownFor is how much longer an answer may stay unknown.
	unknownFor = time.Minute
	// electedWithin is how long a question waits for the end of an election.
	electedWithin = 10 * time.Second
	// margin is how much later than predicted a VM may run.
	margin = 30 * time.Second
)

var flagWatch = flag.Duration("watch", 10*time.Minute, "how long a VM is watched before it counts as staying down")

// promise is a prediction by Haven of whether all of the given VMs of a host will restart.
type promise struct {
	source   string
	vms      []haven.VMID
	recovers haven.Tri
	within   time.Duration // zero if it names no time
	why      string
	// explained is set for an unknown answer that names its cause, while the check fails.
	explained bool
	// reachable is set if the plan promises a host with the VM's network.
	reachable bool
}

// trial asks what the failure of a host would lead to, and then makes it happen.
type trial struct {
	c      *sim.Cluster
	victim *sim.Host
	how    sim.Failure
}

// protectedOn returns the protected VMs that are on a host and no other, in the ledger and in fact.
func protectedOn(c *sim.Cluster, h *sim.Host) []haven.VMID {
	var vms []haven.VMID
	present := slices.DeleteFunc(h.Machine.Present(), func(id haven.VMID) bool { return len(c.World.RunsOn(id)) > 1 })
	c.Ledger(func(s *ledger.State) {
		vms = slices.DeleteFunc(present, func(id haven.VMID) bool {
			vm := s.VMs[id]
			return vm == nil || vm.Owner != h.ID || vm.Unprotected || vm.Desired != ledger.DesiredRunning
		})
	})
	return vms
}

// ask asks the master or, if none is elected in time, the victim.
func (tr trial) ask(path string, into any) error {
	for end := tr.c.Now() + electedWithin; tr.c.Now() < end; tr.c.Sleep(time.Second) {
		if m := tr.c.Master(); m != nil {
			if err := tr.c.Ask(m, path, into); err == nil || tr.c.Master() == m {
				return err
			}
		}
	}
	return tr.c.Ask(tr.victim, path, into)
}

// eachVM returns a promise for each of the victim's VMs. An answer that fails, as it does without a
// master, says that none restarts. A VM that an answer omits is unknown.
func (tr trial) eachVM(source string, err error, said map[haven.VMID]promise) (all []promise) {
	for _, id := range protectedOn(tr.c, tr.victim) {
		p := said[id]
		if p.source, p.vms = source, []haven.VMID{id}; err != nil {
			p.recovers, p.why = haven.No, err.Error()
		}
		all = append(all, p)
	}
	return all
}

func (tr trial) askPlan() (plan client.FailurePlan, err error) {
	err = tr.ask(fmt.Sprintf("/v1/plan?fail=%s&cause=%s", tr.victim.ID, tr.how), &plan)
	return plan, err
}

// plan returns the promises of a plan.
func (tr trial) plan(plan client.FailurePlan, err error, checkFails bool) []promise {
	said := map[haven.VMID]promise{}
	for _, vm := range plan.VMs {
		p := promise{recovers: vm.Recovers, why: fmt.Sprint(plan.Proof, " ", vm.HeldBy, " ", vm.HeldWhy, " ", vm.Hold, " ", vm.To, " ", vm.Why)}
		p.explained = checkFails && vm.HeldWhy != ""
		p.reachable = vm.Recovers == haven.Yes && vm.NoNetwork == ""
		if vm.Runs != nil { // No plan can know that a guest will hang again after its restart.
			p.within = (plan.Proved + *vm.Runs).Duration() + tr.c.WaitForHungGuests(vm.VM)
		}
		said[vm.VM] = p
	}
	return tr.eachVM("plan", err, said)
}

// status returns the predictions of the status, and whether its check fails. It refreshes the checks, so it is called
// first. It predicts nothing for a host that loses power while its BMC stays up.
func (tr trial) status() (_ []promise, checkFails bool) {
	var st client.Status
	err := tr.ask("/v1/status?fresh=true", &st)
	checkFails = !st.Healthy
	if tr.how == sim.PowerLoss {
		return nil, checkFails
	}
	p := promise{source: "status", vms: protectedOn(tr.c, tr.victim), recovers: haven.No}
	if err != nil || st.Readiness == nil {
		p.why = fmt.Sprint("no readiness: ", err)
		return []promise{p}, checkFails
	}
	host := forecastOf(*st.Readiness, tr.victim)
	if host.Host == "" && checkFails {
		return nil, checkFails // It says nothing about a host that is out of service.
	}
	said := host.Hang
	if tr.how == sim.MainsLoss {
		said = host.PowerLoss
	}
	p.recovers, p.why = said.Recovers, fmt.Sprint(said.Causes)
	if p.recovers == haven.No {
		p.vms = append(p.vms, tr.migratedUnconfirmed()...)
	}
	p.explained = checkFails && len(said.Causes) > 0
	if !checkFails && host.Hang.Recovers != haven.Yes {
		tr.c.Broken("the check passes, although it says of %+v", host)
	}
	return []promise{p}, checkFails
}

// migratedUnconfirmed returns the VMs that a migration has moved or copied to another host, but that Haven must
// still count on the victim. The status is about a whole host, so its "no" may be about one of them.
func (tr trial) migratedUnconfirmed() (vms []haven.VMID) {
	onlyOnVictim := protectedOn(tr.c, tr.victim)
	tr.c.Ledger(func(s *ledger.State) {
		for _, id := range s.VMIDs() {
			if vm := s.VMs[id]; vm.Owner == tr.victim.ID && vm.Hold.Reason == haven.HoldMigrating && !slices.Contains(onlyOnVictim, id) {
				vms = append(vms, id)
			}
		}
	})
	return vms
}

// promises returns what the status and the plan say. It asks again while an answer is unknown, for unknownFor at most.
//
// All other forecasts must agree with the plan. The cluster can change between two questions, so they are at fault
// only if they differ each time.
func (tr trial) promises() (all []promise) {
	agreed := false
	for end := tr.c.Now() + unknownFor; ; tr.c.Sleep(10 * time.Second) {
		status, checkFails := tr.status()
		plan, err := tr.askPlan()
		all = slices.Concat(status, tr.plan(plan, err, checkFails))
		var differences []string
		if !agreed && err == nil {
			differences = tr.differences(plan, status)
			agreed = len(differences) == 0
			if !agreed { // The other questions took time, and a drill tests fence devices.
				all = nil
			}
		}
		settled := all != nil && !slices.ContainsFunc(all, func(p promise) bool { return p.recovers == haven.Unknown })
		if !settled && tr.c.Now() < end {
			continue
		}
		for _, d := range differences {
			tr.c.Broken("%s", d)
		}
		return all
	}
}

// outcome is the observed result of a failure.
type outcome struct {
	restarted map[haven.VMID]time.Duration // after how long
	latent    string                       // the first latent fault that took effect
	manualOff time.Duration                // after how long an operator powered the hung host off; zero if none did
}

// fail fails the victim, and waits until Haven has restarted all its VMs, or as long as -watch says.
func (tr trial) fail() outcome {
	c, o := tr.c, outcome{restarted: map[haven.VMID]time.Duration{}}
	vms, failed := slices.Concat(protectedOn(c, tr.victim), tr.migratedUnconfirmed()), c.Now()
	c.Fail(tr.victim, tr.how)
	for len(o.restarted) < len(vms) && c.Now() < failed+*flagWatch {
		c.Sleep(5 * time.Second)
		for _, e := range slices.Backward(c.Since(failed, sim.What(world.VMRuns))) {
			if e.Host != tr.victim.ID && slices.Contains(vms, e.VM) {
				o.restarted[e.VM] = e.At - failed
			}
		}
	}
	if latent := c.Since(failed, sim.Latent); len(latent) > 0 {
		o.latent = latent[0].Text
	}
	accepted := fmt.Sprintf("operator: %s: <nil>", client.FencePath(tr.victim.ID, haven.ActionOff))
	for _, e := range slices.Backward(c.Since(failed, sim.User)) {
		if tr.how == sim.Hang && e.Text == accepted {
			o.manualOff = e.At - failed
		}
	}
	return o
}

// waitedForOperator reports whether one of the VMs restarted only after an operator had powered its host off.
func (o outcome) waitedForOperator(vms []haven.VMID) bool {
	return o.manualOff > 0 && slices.ContainsFunc(vms, func(id haven.VMID) bool { return o.restarted[id] > o.manualOff })
}

// leavesOpen reports whether a promise is "unknown" with its cause, and fails the check. That is a right answer
// while something is broken.
func (p promise) leavesOpen() bool { return p.recovers == haven.Unknown && p.explained }

// contradicts says how the outcome differs from a promise, or returns "".
func (o outcome) contradicts(p promise) string {
	all, last, names := true, time.Duration(0), ""
	for _, id := range p.vms {
		took, restarted := o.restarted[id]
		all, last, names = all && restarted, max(last, took.Round(time.Second)), names+" vm"+string(id[len(id)-2:])
	}
	var wrong string
	switch {
	case len(p.vms) == 0:
		return ""
	case p.recovers == haven.Unknown:
		wrong = fmt.Sprintf("stayed unknown (restarted: %t)", all)
	case p.recovers == haven.No && all:
		wrong = fmt.Sprintf("said no, but restarted after %s", last)
	case p.recovers == haven.Yes && !all:
		wrong = "said yes, but stayed down"
	case p.recovers == haven.Yes && p.within > 0 && last > p.within+margin:
		wrong = fmt.Sprintf("said %s, but took %s", p.within, last)
	default:
		return ""
	}
	return fmt.Sprintf("%s of%s %s: %s", p.source, names, wrong, p.why)
}
