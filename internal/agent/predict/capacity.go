package predict

import (
	"context"
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/hostcheck"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/failover"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// capacityInterval is how often the master checks whether host failures would be survived.
	capacityInterval = 10 * time.Second
	// idleFactor is the minimum ratio of the pause after a check to the check's duration, so that
	// checking uses at most a twentieth of one CPU.
	idleFactor = 20
	// capacityAlarmDelay is how long capacity must stay lost, or restored, before a notification is
	// sent. Restarting a few VMs takes less.
	capacityAlarmDelay = 30 * time.Second
	// maxLostVMs is how many VMs are listed for each failure that is not survived.
	maxLostVMs = 20
)

// CapacityCache holds the latest capacity check. It is informational, and never blocks a recovery.
type CapacityCache struct {
	found atomic.Pointer[CapacityResult]
}

// CapacityResult is the result of one capacity check.
type CapacityResult struct {
	by      *master.Term
	outlook recovery.Outlook
	View    client.Capacity
	at      time.Time
}

// Latest returns the latest result of the given term, or nil.
func (c *CapacityCache) Latest(m *master.Term) *CapacityResult {
	if found := c.found.Load(); found != nil && m != nil && found.by == m {
		return found
	}
	return nil
}

// RegisterCapacityMetrics registers the capacity metrics. Those that need a check have values on the master
// only.
func (pl *Planner) RegisterCapacityMetrics(m *prom.Metrics) {
	read := func(value func(client.Capacity) float64) func(emit func(v float64, labels ...string)) {
		return func(emit func(v float64, labels ...string)) {
			if found := pl.CapacityCache.Latest(pl.d.Master.CurrentTerm()); found != nil {
				emit(value(found.View))
			}
		}
	}
	m.GaugesFunc("survived_host_failures",
		"Number of simultaneous host failures after which all VMs would still fit, up to restart.host_failures.", nil,
		read(func(c client.Capacity) float64 { return float64(c.Survived) }))
	m.GaugeFunc("planned_host_failures",
		"The value of restart.host_failures.", func() float64 { return float64(pl.d.Config.Current().Restart.HostFailures) })
	m.GaugesFunc("capacity_missing_bytes", "Memory that would be missing in the worst failure of restart.host_failures hosts.", nil,
		read(func(c client.Capacity) float64 {
			if len(c.Worst) == 0 {
				return 0
			}
			return float64(c.Worst[0].MissingMiB) * (1 << 20)
		}))
}

// RunCapacity checks the capacity periodically while this agent is the master, until ctx ends.
func (pl *Planner) RunCapacity(ctx context.Context) {
	var alarm capacityAlarm
	timer := time.NewTimer(capacityInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		begun := time.Now()
		if m := pl.d.Master.CurrentTerm(); m == nil {
			alarm = capacityAlarm{}
		} else if found := pl.checkCapacity(m); found != nil {
			if n := alarm.Step(begun, found.View); n != nil {
				pl.d.Notices.Publish(*n)
			}
		}
		timer.Reset(max(capacityInterval, idleFactor*time.Since(begun)))
	}
}

// assessedOutlook returns the current input for placement, and the assessments that restrict it. It
// returns false before the term's first reconcile pass.
func (pl *Planner) assessedOutlook(m *master.Term) (o recovery.Outlook, all master.Assessments, ok bool) {
	in := m.LastInput()
	if in == nil {
		return o, nil, false
	}
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		o, all = recovery.Look(s, *in, pl.d.Master.RecoveryConfig()), m.Assess(s, in.Hosts)
		hostcheck.Restrict(&o, s, all)
	})
	return o, all, true
}

// checkCapacity updates the cached result. It plans again only if the input has changed.
func (pl *Planner) checkCapacity(m *master.Term) *CapacityResult {
	o, assessed, ok := pl.assessedOutlook(m)
	if !ok {
		return nil
	}
	for i := range o.Hosts {
		o.Hosts[i].LoadPercent = 0 // It changes constantly, and affects only the order of hosts.
	}
	found := &CapacityResult{by: m, outlook: o, at: time.Now()}
	if last := pl.CapacityCache.Latest(m); last != nil && reflect.DeepEqual(last.outlook, o) {
		found.View = last.View
	} else {
		found.View = capacityOf(o, assessed, pl.d.Config.Current().Restart.HostFailures)
	}
	pl.CapacityCache.found.Store(found)
	return found
}

// capacityOf computes whether that many host failures would be survived. VMs that are not checked
// yet make the answer unknown, not no.
func capacityOf(o recovery.Outlook, assessed master.Assessments, failures int) client.Capacity {
	o.VMs = hostcheck.WithoutUnchecked(o.VMs, assessed)
	s := o.Survives(failures)
	v := client.Capacity{Failures: failures, Survives: s.Holds(), Cases: s.Cases, Tried: s.Tried, Lost: s.Lost, Waits: o.Waits, Tied: o.Tied()}
	if v.Survived = failures; v.Survives != haven.Yes {
		for v.Survived--; v.Survived > 0 && o.Survives(v.Survived).Holds() != haven.Yes; {
			v.Survived--
		}
	}
	if assessed.Summarize(&v); v.Unchecked > 0 && v.Survives == haven.Yes {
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
		for _, p := range l.Left[:min(len(l.Left), maxLostVMs)] {
			vm := failover.PlannedVM(vms[p.VM], p)
			vm.Recovers = haven.No
			loss.VMs = append(loss.VMs, vm)
		}
		v.Worst = append(v.Worst, loss)
	}
	v.Sentence = capacitySentence(v, pinned)
	return v
}

// capacitySentence summarizes a capacity result for operators.
func capacitySentence(v client.Capacity, pinned int) string {
	var text string
	switch v.Survives {
	case haven.Yes:
		text = fmt.Sprintf("All VMs would find a host if any %s failed.", hostsAtOnce(v.Failures))
	case haven.Unknown:
		if v.Unchecked > 0 {
			text = fmt.Sprintf("It is not known yet whether other hosts can start %s.", numberOfVMs(v.Unchecked))
			break
		}
		text = fmt.Sprintf("No failure of %s was found that leaves a VM without a host, but only %d of %d cases were tried.",
			hostsAtOnce(v.Failures), v.Tried, v.Cases)
	case haven.No:
		worst := v.Worst[0]
		text = fmt.Sprintf("If %s failed, %s would find no host", members.JoinHosts(worst.Hosts), numberOfVMs(worst.Count))
		if worst.MissingMiB > 0 {
			text += fmt.Sprintf("; %.1f GiB are missing", float64(worst.MissingMiB)/1024)
		}
		text += "."
		if v.Survived > 0 {
			text += fmt.Sprintf(" Any %s may fail.", hostsAtOnce(v.Survived))
		}
	}
	if v.Stuck > 0 {
		text += fmt.Sprintf(" No other host can start %s: see 'haven capacity'.", numberOfVMs(v.Stuck))
	}
	if pinned > 0 {
		text += fmt.Sprintf(" Not counted: %s that a policy allows on one host only.", numberOfVMs(pinned))
	}
	if v.Waits > 0 {
		text += fmt.Sprintf(" Already without a host: %s.", numberOfVMs(v.Waits))
	}
	return text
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

// capacityAlarm decides when to notify that capacity was lost or restored. It ignores brief
// changes.
type capacityAlarm struct {
	state    haven.Tri
	since    time.Time // when state last changed
	notified haven.Tri // the last state that lasted for capacityAlarmDelay, if any
}

// Step takes the latest result, and returns the notice to send, or nil.
func (c *capacityAlarm) Step(now time.Time, v client.Capacity) *recovery.Notice {
	if v.Survives == haven.Unknown {
		return nil
	}
	if v.Survives != c.state {
		c.state, c.since = v.Survives, now
	}
	if now.Sub(c.since) < capacityAlarmDelay || c.state == c.notified {
		return nil
	}
	was := c.notified
	c.notified = c.state
	n := recovery.Notice{About: fmt.Sprint(v.Failures), Text: v.Sentence}
	switch {
	case c.state == haven.No:
		n.Kind, n.Alarm = notify.KindCapacityLost, true
	case was == haven.No:
		n.Kind = notify.KindCapacityBack
	default:
		return nil // no loss was notified
	}
	return &n
}

// ViewCapacity returns the latest result for the API.
func (pl *Planner) ViewCapacity() (any, error) {
	m := pl.d.Master.CurrentTerm()
	if m == nil {
		return nil, fmt.Errorf("only the master can check the capacity: %w", haven.ErrUnavailable)
	}
	v := client.Capacity{Failures: pl.d.Config.Current().Restart.HostFailures, Sentence: "Capacity has not been checked yet."}
	if found := pl.CapacityCache.Latest(m); found != nil {
		v = found.View
		v.Age = client.MillisOf(time.Since(found.at))
		v.Sentence += pl.QuorumWarning()
	} else if v.Failures == 0 {
		v.Sentence = "It is not watched: restart.host_failures is 0."
	}
	if _, assessed, ok := pl.assessedOutlook(m); ok {
		assessed.Summarize(&v)
	}
	return v, nil
}
