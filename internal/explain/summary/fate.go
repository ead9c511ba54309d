package summary

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// fate is the outcome for a VM in an incident. The most urgent comes first.
type fate int

const (
	fateWaiting      fate = iota // down, and to be started
	fateNotRestarted             // down, and not to be started
	fateOnHost                   // still assigned to the incident's host
	fateStarting                 // ordered
	fateRestarted                // running again
	fateSuperseded               // later events have replaced the record
	fateCount
)

func fateOf(in client.Incident, v client.IncidentVM) fate {
	switch {
	case v.AwaitsProof:
		return fateOnHost
	case v.Status == haven.OrderStarted || v.Phase == "recovered" || v.Phase == "resumed":
		return fateRestarted
	case v.Superseded || v.Phase == "deleted":
		return fateSuperseded
	case v.Phase == "owned":
		return fateRestarted
	case v.Phase == "stopped":
		return fateNotRestarted
	case v.Phase == "ordered" || v.Phase == "recovering":
		return fateStarting
	case v.Manager != "" && v.Phase != "waiting", v.Hold.Reason == haven.HoldActionNone, in.Step == haven.StepClosed && (in.Proof != nil || len(in.Hosts) > 0):
		return fateNotRestarted
	}
	return fateWaiting
}

// IncidentStart returns the start of an incident, from which its times are measured.
func IncidentStart(in client.Incident) time.Time {
	zero := in.OpenedAt
	if !in.SuspectedAt.IsZero() && in.SuspectedAt.Before(zero) {
		zero = in.SuspectedAt
	}
	if len(in.Timeline) > 0 && in.Timeline[0].At.Before(zero) {
		zero = in.Timeline[0].At
	}
	return zero
}

// failedAt returns when an incident's host went down.
func failedAt(in client.Incident) time.Time {
	at := cmp.Or(in.FailedAt, IncidentStart(in))
	var last time.Time
	for _, v := range in.VMs {
		if downBy := cmp.Or(v.DownBy, v.DownSince); downBy.After(last) {
			last = downBy
		}
	}
	if (in.Proof != nil || in.Verdict.Actionable()) && !last.IsZero() && last.Before(at) { // The incident was opened late.
		return last
	}
	return at
}

// downFor is how long a restarted VM was down.
func downFor(in client.Incident, v client.IncidentVM) Downtime {
	since := v.DownSince
	if since.IsZero() {
		since = failedAt(in)
	}
	return Downtime{Shortest: v.ReportedAt.Sub(cmp.Or(v.DownBy, since)), Longest: v.ReportedAt.Sub(since), AtLeast: v.AtLeast}
}

// VMState describes the outcome for a VM in an incident.
func VMState(in client.Incident, v client.IncidentVM) string {
	target := cmp.Or(v.Target, v.Owner)
	switch fateOf(in, v) {
	case fateOnHost:
		return "still assigned to " + string(v.Owner)
	case fateRestarted:
		if v.ReportedAt.IsZero() {
			return "restarted on " + string(target)
		}
		return fmt.Sprintf("restarted on %s after %s", target, downFor(in, v))
	case fateStarting:
		return "starting on " + string(target)
	case fateNotRestarted:
		return "not restarted"
	case fateWaiting:
		return "down, waiting to start"
	case fateSuperseded, fateCount:
	}
	return "changed since"
}

// byFate groups the VMs of an incident by their outcome.
func byFate(in client.Incident) (groups [fateCount][]client.IncidentVM) {
	for _, v := range in.VMs {
		k := fateOf(in, v)
		groups[k] = append(groups[k], v)
	}
	return groups
}

// keepsVMsDown reports whether VMs of an open incident are down, and are meant to run.
func (f Facts) keepsVMsDown(in client.Incident) bool {
	return in.Step != haven.StepClosed && slices.ContainsFunc(in.VMs, func(v client.IncidentVM) bool {
		k := fateOf(in, v)
		if k == fateOnHost {
			return f.conditionOf(v.Owner, v.Name).isDown()
		}
		return k == fateWaiting || k == fateStarting
	})
}

// describeAffectedVMs describes the outcome for an incident's VMs. t has the texts for those still on the host.
func (f Facts) describeAffectedVMs(in client.Incident, t verdictText) string {
	var parts []string
	for k, vms := range byFate(in) {
		if len(vms) == 0 {
			continue
		}
		var names []string
		for _, v := range vms {
			names = append(names, v.Name)
		}
		if fate(k) == fateOnHost {
			parts = append(parts, f.describeVMsOnHost(in.Host, names, t))
			continue
		}
		one, many := f.predicate(in, fate(k), vms)
		parts = append(parts, vmClause(names, len(names), one, many))
	}
	parts = append(parts, f.alsoAffected(in)...)
	switch {
	case len(parts) > 0:
	case len(in.Hosts) > 0: // The record of an outage ends with the VM's protection.
		parts = append(parts, "Haven has no record of a protected VM that it took down")
	case in.Proof == nil && in.Step == haven.StepClosed:
		parts = append(parts, "No VM was restarted because of this")
	default:
		parts = append(parts, "No protected VM is affected")
	}
	if h := f.host(in.Host); stillDown(in, h) {
		if _, names := f.vmsOn(in.Host); len(names) > 0 {
			one, many := "is not protected and stays down", "are not protected and stay down"
			if MayStillRun(h) {
				one, many = "is not protected and may still be running there", "are not protected and may still be running there"
			}
			parts = append(parts, vmClause(names, len(names), one, many))
		}
	}
	return strings.Join(parts, "; ") + "."
}

func (f Facts) predicate(in client.Incident, k fate, vms []client.IncidentVM) (one, many string) {
	var hosts []haven.HostID
	var worst Downtime
	why := ""
	timed := false
	for _, v := range vms {
		hosts = append(hosts, cmp.Or(v.Target, v.Owner))
		if !v.ReportedAt.IsZero() {
			d := downFor(in, v)
			worst = Downtime{max(worst.Shortest, d.Shortest), max(worst.Longest, d.Longest), worst.AtLeast || d.AtLeast}
			timed = true
		}
		if why == "" && v.Hold.Reason != "" {
			why = ": " + plain.VMHoldTitle(v.Hold.Reason)
			if u, unmounted := f.mountThatKeepsDown(v.Name); unmounted {
				why = ": " + u.fault()
			}
		}
	}
	slices.Sort(hosts)
	hosts = slices.Compact(hosts)
	on := shortList(hosts, len(hosts))
	switch k {
	case fateWaiting:
		why = cmp.Or(why, " and about to restart")
		return "is down" + why, "are down" + why
	case fateNotRestarted:
		return "was not restarted", "were not restarted"
	case fateStarting:
		return "is starting on " + on, "are starting on " + on
	case fateRestarted:
		if worst.AtLeast || worst.isRange() {
			on += " after " + worst.String()
		} else if timed {
			on += " within " + worst.String()
		}
		return "restarted on " + on, "restarted on " + on
	case fateOnHost, fateSuperseded, fateCount:
	}
	return "went down with it, and has changed since", "went down with it, and have changed since"
}
