package master

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master/hostcheck"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// capacityEvery is how often the master looks whether failures would be survived.
	capacityEvery = 10 * time.Second
	// capacityRest is how many times longer than a look the pause after it is at least,
	// so that looking takes at most a twentieth of one processor.
	capacityRest = 20
	// capacityLasts is how long capacity must be lost, or be there again, before people
	// are told. A restart of a few VMs is over by then.
	capacityLasts = 30 * time.Second
	// lossVMs is how many VMs are named of each lost case.
	lossVMs = 20
)

// CapacityCache is what the master found out about failures that would be survived. It
// holds nothing back: it is for people.
type CapacityCache struct {
	found atomic.Pointer[CapacityResult]
}

// CapacityResult is one answer.
type CapacityResult struct {
	by      *Term
	outlook recovery.Outlook
	View    client.Capacity
	at      time.Time
}

// Latest returns the answer of this mastery; nil for none.
func (c *CapacityCache) Latest(m *Term) *CapacityResult {
	if found := c.found.Load(); found != nil && m != nil && found.by == m {
		return found
	}
	return nil
}

// MeasureCapacity shows capacity as metrics. They are there on the master only.
func (pl *Planner) MeasureCapacity(m *prom.Metrics) {
	read := func(value func(client.Capacity) float64) func(emit func(v float64, labels ...string)) {
		return func(emit func(v float64, labels ...string)) {
			if found := pl.CapacityCache.Latest(pl.reconciler.CurrentTerm()); found != nil {
				emit(value(found.View))
			}
		}
	}
	m.GaugesFunc("survived_host_failures", "Number of simultaneous host failures after which all VMs would still fit, up to restart.host_failures.", nil,
		read(func(c client.Capacity) float64 { return float64(c.Survived) }))
	m.GaugeFunc("planned_host_failures", "The value of restart.host_failures.", func() float64 { return float64(pl.d.Config.Restart.HostFailures) })
	m.GaugesFunc("capacity_missing_bytes", "Memory that would be missing in the worst failure of restart.host_failures hosts.", nil,
		read(func(c client.Capacity) float64 {
			if len(c.Worst) == 0 {
				return 0
			}
			return float64(c.Worst[0].MissingMiB) * (1 << 20)
		}))
}

// RunCapacity keeps up, on the master, what failures would be survived.
func (pl *Planner) RunCapacity(ctx context.Context) {
	var alarm CapacityAlarm
	timer := time.NewTimer(capacityEvery)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		begun := time.Now()
		if m := pl.reconciler.CurrentTerm(); m == nil {
			alarm = CapacityAlarm{}
		} else if found := pl.lookAtCapacity(m); found != nil {
			if n := alarm.Step(begun, found.View); n != nil {
				pl.d.Notices.Publish(*n)
			}
		}
		timer.Reset(max(capacityEvery, capacityRest*time.Since(begun)))
	}
}

// Outlook is what the planner would be told now, by this master.
func (pl *Planner) Outlook(m *Term) (recovery.Outlook, bool) {
	o, _, ok := pl.assessedOutlook(m)
	return o, ok
}

// assessedOutlook also returns the assessments that the outlook is restricted by.
func (pl *Planner) assessedOutlook(m *Term) (o recovery.Outlook, all Assessments, ok bool) {
	in := m.LastInput()
	if in == nil {
		return o, nil, false
	}
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		o, all = recovery.Look(s, *in, pl.reconciler.RecoveryConfig()), m.survey.Assess(s, in.Hosts)
		hostcheck.Restrict(&o, s, all)
	})
	return o, all, true
}

// lookAtCapacity plans for failures, unless nothing changed since it did.
func (pl *Planner) lookAtCapacity(m *Term) *CapacityResult {
	o, assessed, ok := pl.assessedOutlook(m)
	if !ok {
		return nil
	}
	for i := range o.Hosts {
		o.Hosts[i].LoadPercent = 0 // it always changes, and only sorts
	}
	found := &CapacityResult{by: m, outlook: o, at: time.Now()}
	if last := pl.CapacityCache.Latest(m); last != nil && reflect.DeepEqual(last.outlook, o) {
		found.View = last.View
	} else {
		found.View = CapacityOf(o, assessed, pl.d.Config.Restart.HostFailures)
	}
	pl.CapacityCache.found.Store(found)
	return found
}

// CapacityOf asks the planner. VMs that are not checked yet make the answer unknown, not no.
func CapacityOf(o recovery.Outlook, assessed Assessments, failures int) client.Capacity {
	o.VMs = hostcheck.WithoutUnchecked(o.VMs, assessed)
	s := o.Survives(failures)
	v := client.Capacity{Failures: failures, Survives: s.Holds(), Cases: s.Cases, Tried: s.Tried, Lost: s.Lost, Waits: o.Waits, Tied: o.Tied()}
	if v.Survived = failures; v.Survives != haven.Yes {
		for v.Survived--; v.Survived > 0 && o.Survives(v.Survived).Holds() != haven.Yes; {
			v.Survived--
		}
	}
	if assessed.summarize(&v); v.Unchecked > 0 && v.Survives == haven.Yes {
		v.Survives = haven.Unknown
	}
	vms, pinned := map[haven.VMID]*vmrestart.PlanVM{}, 0
	for i := range o.VMs {
		if vms[o.VMs[i].ID] = &o.VMs[i]; recovery.Pinned(o.VMs[i]) {
			pinned++
		}
	}
	for _, l := range s.Worst {
		loss := client.CapacityLoss{Hosts: l.Hosts, MissingMiB: l.MissingMiB, Proof: string(l.Proof), Count: len(l.Left)}
		for _, p := range l.Left[:min(len(l.Left), lossVMs)] {
			loss.VMs = append(loss.VMs, plannedVM(vms[p.VM], p))
		}
		v.Worst = append(v.Worst, loss)
	}
	v.Sentence = capacitySentence(v, pinned)
	return v
}

func plannedVM(vm *vmrestart.PlanVM, p vmrestart.Placement) client.PlannedVM {
	return client.PlannedVM{VM: vm.ID, Name: vm.Name, Priority: vm.Priority, MemoryMiB: vm.MemoryMiB, From: vm.Last, To: p.Host, Hold: p.Hold, Why: p.Why, Notes: vm.Notes}
}

// capacitySentence says what would be survived.
func capacitySentence(v client.Capacity, pinned int) string {
	var say string
	switch v.Survives {
	case haven.Yes:
		say = fmt.Sprintf("All VMs would find a host if any %s failed.", hostsAtOnce(v.Failures))
	case haven.Unknown:
		if v.Unchecked > 0 {
			say = fmt.Sprintf("It is not known yet whether other hosts can start %s.", numberOfVMs(v.Unchecked))
			break
		}
		say = fmt.Sprintf("No failure of %s was found that leaves a VM without a host, but only %d of %d cases were tried.", hostsAtOnce(v.Failures), v.Tried, v.Cases)
	case haven.No:
		worst := v.Worst[0]
		say = fmt.Sprintf("If %s failed, %s would find no host", members.JoinHosts(worst.Hosts), numberOfVMs(worst.Count))
		if worst.MissingMiB > 0 {
			say += fmt.Sprintf("; %.1f GiB are missing", float64(worst.MissingMiB)/1024)
		}
		say += "."
		if v.Survived > 0 {
			say += fmt.Sprintf(" Any %s may fail.", hostsAtOnce(v.Survived))
		}
	}
	if v.Stuck > 0 {
		say += fmt.Sprintf(" No other host can start %s: see 'haven capacity'.", numberOfVMs(v.Stuck))
	}
	if pinned > 0 {
		say += fmt.Sprintf(" Not counted: %s that a policy allows on one host only.", numberOfVMs(pinned))
	}
	if v.Waits > 0 {
		say += fmt.Sprintf(" %d VMs have no host already.", v.Waits)
	}
	return say
}

// LastVote says that there are no more voters than a majority needs, if that is so: then
// nothing would be restarted if one of them failed, whatever room there is.
func (pl *Planner) LastVote() string {
	live, all := pl.votesWithout()
	if all == 0 || 2*(live-1) > all {
		return ""
	}
	return fmt.Sprintf(" But only %d of %d voters are there: if one more of them failed, nothing would be restarted.", live, all)
}

// NoMajority says that there could be no master if these hosts failed, if that is so.
func (pl *Planner) NoMajority(failed ...haven.HostID) string {
	live, all := pl.votesWithout(failed...)
	if all == 0 || 2*live > all {
		return ""
	}
	return fmt.Sprintf("%d of %d voters would be left, which is no majority", live, all)
}

// votesWithout counts the voters that are reached and not among these hosts, and all.
func (pl *Planner) votesWithout(failed ...haven.HostID) (live, all int) {
	voters := pl.d.Consensus.KnownVoters()
	reached, _ := pl.d.SelfCheck.Reach()
	for _, id := range voters {
		j, _ := pl.d.Detector.Latest().Host(id)
		agentless := j.Verdict == haven.VerdictAgentDown || j.Verdict == haven.VerdictStopped // its host answers all the same
		if reached.Has(id) && !agentless && !slices.Contains(failed, id) {
			live++
		}
	}
	return live, len(voters)
}

func numberOfVMs(n int) string {
	if n == 1 {
		return "1 VM"
	}
	return fmt.Sprintf("%d VMs", n)
}

func hostsAtOnce(n int) string {
	if n == 1 {
		return "1 host"
	}
	return fmt.Sprintf("%d hosts at once", n)
}

// CapacityAlarm says when people are told that capacity was lost or is there again.
// What passes by soon is told to nobody.
type CapacityAlarm struct {
	state haven.Tri
	since time.Time // of the state
	told  haven.Tri // the state that people know of, if any
}

func (c *CapacityAlarm) Step(now time.Time, v client.Capacity) *recovery.Notice {
	if v.Survives == haven.Unknown {
		return nil
	}
	if v.Survives != c.state {
		c.state, c.since = v.Survives, now
	}
	if now.Sub(c.since) < capacityLasts || c.state == c.told {
		return nil
	}
	was := c.told
	c.told = c.state
	n := recovery.Notice{About: fmt.Sprint(v.Failures), Text: v.Sentence}
	switch {
	case c.state == haven.No:
		n.Kind, n.Alarm = notify.KindCapacityLost, true
	case was == haven.No:
		n.Kind = notify.KindCapacityBack
	default:
		return nil // it was never missed
	}
	return &n
}

// ViewCapacity answers an operator's question for the latest answer.
func (pl *Planner) ViewCapacity() (any, error) {
	m := pl.reconciler.CurrentTerm()
	if m == nil {
		return nil, fmt.Errorf("only a master knows the capacity: %w", haven.ErrUnavailable)
	}
	v := client.Capacity{Failures: pl.d.Config.Restart.HostFailures, Sentence: "It was not looked at yet."}
	if found := pl.CapacityCache.Latest(m); found != nil {
		v = found.View
		v.Age = client.MillisOf(time.Since(found.at))
		v.Sentence += pl.LastVote()
	} else if v.Failures == 0 {
		v.Sentence = "It is not watched: restart.host_failures is 0."
	}
	if _, assessed, ok := pl.assessedOutlook(m); ok {
		assessed.summarize(&v)
	}
	return v, nil
}
