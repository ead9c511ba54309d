package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// stallTimeout is how long a step without a timeout of its own may make no progress.
const stallTimeout = 5 * time.Minute

// roll combines the ledger's record of a roll with the inputs for deciding its next step.
type roll struct {
	*ledger.Rollout
	s *ledger.State
	f *Facts
	h *ledger.Host // the current host; nil if it was removed
}

// StepRoll decides the next step of the roll, if there is one.
func StepRoll(s *ledger.State, f *Facts) Decision {
	if !s.Rollout.Active() {
		return Decision{}
	}
	r := roll{s.Rollout, s, f, s.Hosts[s.Rollout.Host]}
	needed, waiting := recovery.NeededFromRoll(s, f.Input, f.Config)
	switch {
	case r.Step == ledger.RollDrain && r.OwnsMaintenanceOf(r.h) && r.incident(f.Now) != "":
		// Going back to the prepare step ends the maintenance, so that the host can be fenced or take a failed host's VMs.
		p := r.next(ledger.RollPaused)
		p.Step, p.Why = ledger.RollPrepare, r.incident(f.Now)
		return r.commit(p)
	case needed != "":
		return r.endMaintenanceEarly(needed, waiting)
	case r.State == ledger.RollPaused:
		return Decision{}
	case r.h == nil:
		return r.nextHost()
	}
	if why := r.interruption(r.Since); why != "" {
		return r.pause(why)
	}
	if slices.ContainsFunc(s.OpenIncidents(), r.isCephStall) {
		return Decision{Waiting: "waiting for Ceph to answer again"}
	}
	switch r.Step {
	case ledger.RollPrepare:
		return r.prepare()
	case ledger.RollDrain:
		return r.onceEmpty(func() Decision { return r.onceCephAllows(r.lastMove(), r.nextStep()) })
	case ledger.RollRun:
		return r.onceEmpty(r.runOnceCephAllows)
	case ledger.RollReboot:
		return r.reboot()
	case ledger.RollReady:
		return r.ready()
	case ledger.RollCheck:
		return r.job(r.Check)
	case ledger.RollReturn:
		return r.awaitVMsReturn()
	}
	return r.pause(fmt.Sprintf("this master does not know the step %q", r.Step))
}

// endMaintenanceEarly pauses the roll, and then ends the maintenance of a host that a VM needs. The roll keeps
// its step, so a resumed one drains the host again and repeats no program.
func (r roll) endMaintenanceEarly(host haven.HostID, vm *ledger.VM) Decision {
	why := fmt.Sprintf("%s is down and needs %s", vm.Name, host)
	if r.State == ledger.RollRunning {
		return r.pause(why)
	}
	return Decision{
		Command: ledger.SetMaintenance{Host: host, By: "Haven", Reason: why, At: r.f.Now},
		Notice: &recovery.Notice{
			Kind: notify.KindRollPaused, Alarm: true, Host: host, DedupKey: fmt.Sprint(r.ID, "/", r.Revision, "/", host),
			Text: fmt.Sprintf("the roll is paused, and has ended the maintenance of %s early: %s", host, why),
		},
	}
}

// interruption returns what has happened in the cluster that a roll must not ignore, or "".
func (r roll) interruption(since time.Time) string {
	if d := r.s.Disarm; d != nil {
		return d.By + " disarmed recovery; to arm it, run 'haven arm'"
	}
	if h := r.s.HostBeingRemoved(); h != nil {
		return fmt.Sprintf("%s is being removed", h.ID)
	}
	return r.incident(since)
}

// incident describes an incident that is open or began after since, or returns "". It ignores incidents that the
// roll itself may cause: those of the host that is being updated or rebooted, those of skipped hosts that are still
// in maintenance, and short stalls of Ceph.
func (r roll) incident(since time.Time) string {
	atWork := slices.Contains([]ledger.RollStep{ledger.RollRun, ledger.RollReboot, ledger.RollReady}, r.Step)
	var first *ledger.Incident
	for _, in := range r.s.Incidents {
		switch {
		case in.Host == r.Host && atWork: // The host is being updated or rebooted.
		case slices.Contains(r.Incomplete, in.Host) && r.OwnsMaintenanceOf(r.s.Hosts[in.Host]): // The host was skipped.
		case !in.Open() && !in.OpenedAt.After(since): // The incident is old and closed.
		case r.isCephStall(in):
		case first == nil || in.ID < first.ID:
			first = in
		}
	}
	if first != nil {
		return fmt.Sprintf("%s has an incident; see 'haven explain %s'", first.Host, first.ID)
	}
	return ""
}

func (r roll) prepare() Decision {
	why := cmp.Or(r.f.unavailable(r.h), r.f.notReady(r.Accepted))
	if why == "" {
		for _, m := range recovery.PlanDrain(r.s, r.f.Input, r.f.Config, r.Host, r.Stop) {
			why = cmp.Or(why, obstacle(m))
		}
	}
	switch {
	case why != "":
		return r.wait(r.Since, stallTimeout, why)
	case r.Host == r.f.Self:
		return r.act(HandOver, stallTimeout, "another host is becoming the master")
	}
	return r.onceCephAllows(r.Since, r.nextStep())
}

// unavailable returns why a roll cannot take a host out of service now, or "".
func (f *Facts) unavailable(h *ledger.Host) string {
	if h.Maintenance != nil {
		return fmt.Sprintf("it is in maintenance; to end that, run 'haven maintenance off %s'", h.ID)
	}
	return cmp.Or(f.notWorking(h), f.whyNeededForQuorum(h.ID))
}

func obstacle(m recovery.DrainMove) string {
	if m.Obstacle == "" {
		return ""
	}
	return fmt.Sprintf("%s cannot migrate: %s", m.VM.Name, m.Obstacle)
}

// onceEmpty returns the result of then if the current host has no VMs left and their guests work, and otherwise a
// decision to wait. After the drain step, it accepts an old or incomplete inventory.
func (r roll) onceEmpty(then func() Decision) Decision {
	if d, waits := r.awaitVMs("waiting for %s to leave", func(vm *ledger.VM) bool {
		isThere := vm.Owner == r.Host && vm.RunsOrStarts()
		isArriving := vm.OpenMigration() != nil && vm.OpenMigration().To == r.Host
		return isThere || isArriving
	}); waits {
		return d
	}
	if d, waits := r.awaitGuests(); waits {
		return d
	}
	inv := r.f.Hosts[r.Host].LastInventory()
	for _, info := range inv.VMs {
		if info.State.Present() {
			return r.wait(r.lastMove(), stallTimeout, plain.Detailed(info.Name+" is still on it", recovery.WhyNotTrackable(info)))
		}
	}
	// Check the host's health only in the drain step. Later, the operator's program may restart the agent or libvirt.
	if why := cmp.Or(r.f.notWorking(r.h), r.f.whyNeededForQuorum(r.Host)); why != "" && r.Step == ledger.RollDrain {
		return r.wait(r.lastMove(), stallTimeout, why)
	}
	return then()
}

// awaitVMs waits while any VM is pending. format has one verb, for their names.
func (r roll) awaitVMs(format string, pending func(*ledger.VM) bool) (d Decision, waits bool) {
	var names []string
	detail := ""
	for _, id := range r.s.VMIDs() {
		vm := r.s.VMs[id]
		if !pending(vm) {
			continue
		}
		names = append(names, vm.Name)
		switch m := vm.Migration; {
		case vm.Hold.Reason != "" && vm.Hold.Reason != haven.HoldMaintenance:
			detail = vm.Name + ": " + plain.HoldClause(vm.Hold)
		case m == nil || m.Request.Since.Before(r.Since):
		case recovery.OutOfTries(vm):
			return r.pause(fmt.Sprintf("%s could not migrate: %s", vm.Name, m.Detail)), true
		case m.Result == ledger.MoveWaits || m.Result == ledger.MoveFailed:
			detail = vm.Name + ": " + m.Detail
		}
	}
	if len(names) == 0 {
		return Decision{}, false
	}
	text := fmt.Sprintf(format, someNames(names))
	if detail != "" {
		text += " (" + detail + ")"
	}
	return r.wait(r.lastMove(), stallTimeout, text), true
}

// lastMove returns when a VM last moved from or to the host in this step, or a guest that the roll moved got a
// result. During a migration it returns the current time, so that the step does not time out; the migration has a
// timeout of its own.
func (r roll) lastMove() time.Time {
	last := r.Since
	for _, vm := range r.s.VMs {
		if r.hasMoved(vm) && vm.Verification.ResultAt.After(last) {
			last = vm.Verification.ResultAt
		}
		switch m := vm.Migration; {
		case m == nil || m.Result == ledger.MoveWaits: // No migration has begun.
		case m.From != r.Host && m.To != r.Host: // The migration is between other hosts.
		case m.Result == "":
			return r.f.Now
		case m.EndedAt.After(last):
			last = m.EndedAt
		}
	}
	return last
}

// job runs the operator's program on the current host, and pauses the roll if it fails. A program whose result is
// unknown is never started again without an operator.
func (r roll) job(argv []string) Decision {
	unit, failure := fmt.Sprintf("haven-roll-%s-%d", r.ID, r.Job), r.f.Job.Failure
	switch {
	case r.f.Job.Ended && failure == "":
		return r.nextStep()
	case !r.f.Job.Ended && r.h.Boot != r.Boot:
		failure = "has an unknown result, because the host rebooted"
	case !r.f.Job.Ended:
		d := r.act(RunJob, r.RunTimeout, fmt.Sprintf("running %s as the unit %s", argv[0], unit))
		d.Unit, d.Argv = unit, argv
		return d
	}
	p := r.next(ledger.RollPaused)
	p.Why, p.JobFailed = fmt.Sprintf("%s %s; for its output, run there 'journalctl -u %s'", argv[0], failure, unit), true
	return r.commit(p)
}

func (r roll) reboot() Decision {
	const rebooting = "waiting for it to reboot"
	switch v := r.f.Hosts[r.Host]; {
	case r.h.Boot != r.Boot:
		return r.nextStep()
	case !v.Connected || v.Leave != haven.LeaveNone:
		return r.wait(r.Since, r.BootTimeout, rebooting)
	case r.f.whyNeededForQuorum(r.Host) != "":
		return r.wait(r.Since, stallTimeout, r.f.whyNeededForQuorum(r.Host))
	}
	return r.onceEmpty(func() Decision {
		// The operator's program may have restarted libvirt. An incomplete list can lack a VM that was started by hand.
		if r.h.Role != haven.RoleWitness && !r.f.Hosts[r.Host].CurrentInventory().Complete {
			return r.wait(r.Since, r.BootTimeout, "waiting for libvirt to list its VMs")
		}
		return r.onceCephAllows(r.Since, r.act(Reboot, r.BootTimeout, rebooting))
	})
}

func (r roll) ready() Decision {
	why := cmp.Or(r.f.notWorking(r.h), r.f.Hosts[r.Host].Quarantine, r.f.newFault(r.s, r.Host, r.Accepted))
	for _, in := range r.s.OpenIncidents() {
		if in.Host == r.Host {
			why = cmp.Or(why, fmt.Sprintf("incident %s is still open", in.ID))
		}
	}
	if why == "" {
		for _, m := range recovery.PlanReturn(r.s, r.f.Input, r.f.Config, r.Host) {
			why = cmp.Or(why, obstacle(m))
		}
	}
	if why != "" {
		return r.wait(r.Since, r.BootTimeout, "waiting until it is ready: "+why)
	}
	return r.nextStep()
}

// awaitVMsReturn waits until a host's VMs have returned to it, before the next host is drained. That way the VMs always
// fit, each moves only twice, and none moves from an updated host to one that is not.
func (r roll) awaitVMsReturn() Decision {
	if d, waits := r.awaitVMs("waiting for %s to return", func(vm *ledger.VM) bool {
		if recovery.AwayFrom(vm, r.Host) {
			return true
		}
		// A VM that the roll shut down on this host must start again, unless its policy forbids that.
		stoppedHere := vm.Owner == r.Host && slices.Contains(r.Stop, vm.ID)
		starts := vm.Phase != ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning
		return stoppedHere && starts && r.s.PolicyOf(vm).Priority != haven.PriorityOff
	}); waits {
		return d
	}
	if d, waits := r.awaitGuests(); waits {
		return d
	}
	if why := cmp.Or(r.cutOffOnReturn(), r.f.notReady(r.Accepted)); why != "" {
		return r.wait(r.lastMove(), stallTimeout, why)
	}
	return r.nextHost()
}

// wait returns a decision to keep waiting or, once limit has passed since the given time, to pause the roll.
func (r roll) wait(since time.Time, limit time.Duration, what string) Decision {
	if r.f.WaitedForCeph.After(since) {
		since = r.f.WaitedForCeph
	}
	if r.f.waited(since) >= limit {
		return r.pause(fmt.Sprintf("timed out after %s: %s", plain.Duration(limit), what))
	}
	return Decision{Waiting: what}
}

// act is like wait, but also requests an action on the current host for as long as the limit has not passed.
func (r roll) act(a Action, limit time.Duration, what string) Decision {
	if r.f.Failure != "" {
		what += " (" + r.f.Failure + ")"
	}
	d := r.wait(r.Since, limit, what)
	if d.Command == nil {
		d.Action, d.Boots = a, map[haven.HostID]haven.BootID{r.Host: r.Boot}
	}
	return d
}

func (r roll) pause(why string) Decision {
	p := r.next(ledger.RollPaused)
	p.Why = why
	return r.commit(p)
}

// next returns the next revision of the progress, at the same step.
func (r roll) next(state ledger.RollState) ledger.RollProgress {
	p := r.RollProgress
	p.Revision++
	p.State = state
	p.Since = r.f.Now
	p.Why = ""
	if state == ledger.RollDone || state == ledger.RollCancelled {
		p.HoldsLevel = levelCouldRise(r.s)
	}
	return p
}

// levelCouldRise reports whether all hosts support a higher ledger level than the current one. It reads the levels
// from the hosts' records, because this master may itself still run the older version.
func levelCouldRise(s *ledger.State) bool {
	for _, h := range s.Hosts {
		if h.Level <= s.Level {
			return false
		}
	}
	return true
}

// begin returns the progress at the start of a step.
func (r roll) begin(step ledger.RollStep) ledger.RollProgress {
	p := r.next(ledger.RollRunning)
	p.Step = step
	p.Boot = r.h.Boot
	p.JobFailed = false
	if step == ledger.RollRun || step == ledger.RollCheck {
		p.Job++
	}
	return p
}

// following returns the step after the current one, which must not be the last.
func (r roll) following() ledger.RollStep {
	omitted := map[ledger.RollStep]bool{
		ledger.RollRun:    len(r.Run) == 0,
		ledger.RollReboot: !r.Reboot,
		ledger.RollCheck:  len(r.Check) == 0,
	}
	steps := slices.DeleteFunc([]ledger.RollStep{
		ledger.RollPrepare, ledger.RollDrain, ledger.RollRun, ledger.RollReboot, ledger.RollReady, ledger.RollCheck, ledger.RollReturn,
	}, func(s ledger.RollStep) bool { return omitted[s] })
	return steps[slices.Index(steps, r.Step)+1]
}

func (r roll) nextStep() Decision { return r.commit(r.begin(r.following())) }

// nextHost goes on to the next host, and leaves the master for the end.
func (r roll) nextHost() Decision {
	left := slices.DeleteFunc(slices.Clone(r.Hosts), func(id haven.HostID) bool { return id == r.Host || slices.Contains(r.Finished, id) })
	p := r.next(ledger.RollDone)
	p.Host, p.Step = "", ""
	if len(left) > 0 {
		p = r.next(ledger.RollRunning)
		p.Host, p.Step = left[max(0, slices.IndexFunc(left, func(id haven.HostID) bool { return id != r.f.Self }))], ledger.RollPrepare
	}
	p.Boot = ""
	p.JobFailed = false
	p.Skipped = false
	return r.commit(p)
}

func (r roll) commit(p ledger.RollProgress) Decision {
	d := Decision{Command: ledger.AdvanceRoll{ID: r.ID, RollProgress: p}}
	about := fmt.Sprint(r.ID, "/", p.Revision)
	switch p.State {
	case ledger.RollPaused:
		d.Notice = &recovery.Notice{Kind: notify.KindRollPaused, Alarm: true, Host: p.Host, DedupKey: about, Text: fmt.Sprintf("the roll is paused at %s: %s", p.Host, p.Why)}
	case ledger.RollDone:
		d.Notice = &recovery.Notice{Kind: notify.KindRollDone, DedupKey: about, Text: fmt.Sprintf("the roll that %s started is done", r.By)}
		incomplete := r.Incomplete
		if r.Skipped { // The ledger adds the last host only with this command.
			incomplete = append(slices.Clone(incomplete), r.Host)
		}
		if len(incomplete) > 0 {
			d.Notice.Alarm, d.Notice.Advice = true, "For hosts that are still in maintenance, run: haven roll status"
			d.Notice.Text += ", but steps were skipped on " + someNames(incomplete)
		}
	case ledger.RollRunning, ledger.RollCancelled:
	}
	return d
}
