package failover

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// capacityAlarmDelay is how long capacity must stay lost, or restored, before a notification is
	// sent. Restarting a few VMs takes less.
	capacityAlarmDelay = 30 * time.Second
	// maxLostVMs is how many VMs are listed for each failure that is not survived.
	maxLostVMs = 20
)

// Capacity computes whether all VMs would find a new host if the given number of hosts failed. checked has
// the results of checking which hosts can start each VM. While some VMs are unchecked, a Yes becomes
// Unknown. forecasts has the VMs that a forecast leaves without a host, for each host whose failure was forecast.
func Capacity(o recovery.PlanningInput, forecasts map[haven.HostID][]vmrestart.Placement, checked client.Capacity, failures int) client.Capacity {
	vms, pinned := map[haven.VMID]*vmrestart.PlanVM{}, 0
	for i := range o.VMs {
		vms[o.VMs[i].ID] = &o.VMs[i]
		if recovery.Pinned(o.VMs[i]) {
			pinned++
		}
	}
	survives := func(n int) vmrestart.Survival { return withForecasts(o.Survives(n), forecasts, vms) }
	s := survives(failures)
	v := client.Capacity{Failures: failures, Survives: s.Holds(), Cases: s.Cases, Tried: s.Tried, Lost: s.Lost, Waits: o.WaitingVMs, Tied: o.CountSingleHostVMs()}
	v.Survived = failures
	if v.Survives != haven.Yes {
		for v.Survived--; v.Survived > 0 && survives(v.Survived).Holds() != haven.Yes; {
			v.Survived--
		}
	}
	v.Problems = checked.Problems
	v.Stuck = checked.Stuck
	v.Unchecked = checked.Unchecked
	if v.Unchecked > 0 && v.Survives == haven.Yes {
		v.Survives = haven.Unknown
	}
	for _, l := range s.Worst {
		loss := client.CapacityLoss{Hosts: l.Hosts, MissingMiB: l.MissingMiB, Proof: string(l.Proof), Count: len(l.Left)}
		for _, p := range l.Left[:min(len(l.Left), maxLostVMs)] {
			vm := PlannedVM(vms[p.VM], p)
			vm.Recovers = haven.No
			loss.VMs = append(loss.VMs, vm)
		}
		v.Worst = append(v.Worst, loss)
	}
	v.Sentence = capacitySentence(v, pinned)
	return v
}

// withForecasts corrects the planner's result for the failures of single hosts that were forecast.
func withForecasts(s vmrestart.Survival, forecasts map[haven.HostID][]vmrestart.Placement, vms map[haven.VMID]*vmrestart.PlanVM) vmrestart.Survival {
	for _, host := range slices.Sorted(maps.Keys(forecasts)) {
		loss := vmrestart.Loss{Hosts: []haven.HostID{host}, Proof: vmrestart.LossPlanThere}
		for _, p := range forecasts[host] {
			vm := vms[p.VM]
			if vm == nil { // It has gone since the forecast.
				continue
			}
			loss.Left = append(loss.Left, p)
			if p.Hold == haven.HoldCapacity {
				loss.MissingMiB += vm.MemoryMiB + vm.OverheadMiB
			}
		}
		listed := slices.IndexFunc(s.Worst, func(l vmrestart.Loss) bool { return slices.Contains(l.Hosts, host) })
		switch {
		case listed >= 0 && s.Failures > 1: // A larger failure that includes this host is lost anyway.
		case listed >= 0 && len(loss.Left) > 0:
			s.Worst[listed].Left, s.Worst[listed].MissingMiB = loss.Left, loss.MissingMiB
		case s.Lost > len(s.Worst): // There are more losses than can be listed, so one more or less changes no answer.
		case listed >= 0:
			s.Worst, s.Lost = slices.Delete(s.Worst, listed, listed+1), s.Lost-1
		case len(loss.Left) > 0:
			s.Worst, s.Lost = append(s.Worst, loss), s.Lost+1
		}
	}
	return s
}

// CapacityCaveat returns a sentence about the first host whose VMs would stay down although they would fit, or "".
func CapacityCaveat(v client.Capacity, r client.Readiness) string {
	i := slices.IndexFunc(r.Hosts, func(h client.HostReadiness) bool { return h.VMs > 0 && h.Hang.Recovers == haven.No })
	if v.Survives != haven.Yes || i < 0 {
		return ""
	}
	return fmt.Sprintf(" But if %s hung now, VMs would stay down for another reason; see 'haven status'.", r.Hosts[i].Host)
}

// capacitySentence summarizes a capacity result for operators.
func capacitySentence(v client.Capacity, pinned int) string {
	var text string
	switch v.Survives {
	case haven.Yes:
		text = fmt.Sprintf("All VMs would find a host if any %s failed.", hostsAtOnce(v.Failures))
	case haven.Unknown:
		if v.Unchecked > 0 {
			text = fmt.Sprintf("It is not known yet whether other hosts can start %s.", plain.Count(v.Unchecked, "VM"))
			break
		}
		text = fmt.Sprintf("No failure of %s was found that leaves a VM without a host, but only %d of %d cases were tried.",
			hostsAtOnce(v.Failures), v.Tried, v.Cases)
	case haven.No:
		worst := v.Worst[0]
		text = fmt.Sprintf("If %s failed, %s would find no host", plain.List(worst.Hosts), plain.Count(worst.Count, "VM"))
		if worst.MissingMiB > 0 {
			text += fmt.Sprintf("; %.1f GiB are missing", float64(worst.MissingMiB)/1024)
		}
		text += "."
		if v.Survived > 0 {
			text += fmt.Sprintf(" Any %s may fail.", hostsAtOnce(v.Survived))
		}
	}
	if v.Stuck > 0 {
		text += fmt.Sprintf(" No other host can start %s: see 'haven capacity'.", plain.Count(v.Stuck, "VM"))
	}
	if pinned > 0 {
		text += fmt.Sprintf(" Not counted: %s that a policy allows on one host only.", plain.Count(pinned, "VM"))
	}
	return text
}

func hostsAtOnce(n int) string {
	if n == 1 {
		return "1 host"
	}
	return fmt.Sprintf("%d hosts at once", n)
}

// CapacityAlarm decides when to notify that capacity was lost or restored. It ignores brief
// changes.
type CapacityAlarm struct {
	state    haven.Tri
	since    time.Time // when state last changed
	notified haven.Tri // the last state that lasted for capacityAlarmDelay, if any
}

// Step takes the latest result, and returns the notice to send, or nil.
func (c *CapacityAlarm) Step(now time.Time, v client.Capacity) *recovery.Notice {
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
	n := recovery.Notice{DedupKey: fmt.Sprint(v.Failures), Text: v.Sentence}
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
