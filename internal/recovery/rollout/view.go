package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// ViewRoll describes a roll for the API. r may be nil. waiting is Decision.Waiting of the roll's latest decision.
func ViewRoll(s *ledger.State, r *ledger.Rollout, waiting string) client.Roll {
	if r == nil {
		return client.Roll{State: client.StateNone, Summary: "No roll has been started."}
	}
	v := client.Roll{
		State: string(r.State), ID: r.ID, By: r.By, Reason: r.Reason, At: r.At, Run: r.Run, Check: r.Check, Reboot: r.Reboot,
		Host: r.Host, Step: string(r.Step), Since: r.Since, Detail: r.Why, Confirm: r.HoldsLevel && !r.Active() && levelCouldRise(s),
	}
	count := fmt.Sprintf("%d of %s", len(r.Finished)-len(r.Incomplete), plain.Count(len(r.Hosts), "host"))
	v.Summary = fmt.Sprintf("The roll is %s: %s completed.", r.State, count)
	if r.Active() {
		v.Summary = fmt.Sprintf("A roll is %s at %s, step %s: %s completed.", r.State, r.Host, r.Step, count)
	}
	if r.State == ledger.RollRunning {
		v.Detail = waiting
	}
	for _, id := range r.Hosts {
		row := client.RollHost{Host: id, State: "waiting", Maintenance: r.ID != "" && r.OwnsMaintenanceOf(s.Hosts[id])}
		if h := s.Hosts[id]; h != nil {
			row.Version = h.Version
		}
		switch {
		case slices.Contains(r.Incomplete, id):
			row.State = "skipped"
		case slices.Contains(r.Finished, id):
			row.State = "done"
		case id == r.Host:
			row.State = string(r.Step)
			row.StateText = describeInterruption(s, r)
		case r.State == ledger.RollCancelled:
			row.StateText = "not started"
		}
		v.Hosts = append(v.Hosts, row)
	}
	return v
}

// describeInterruption says what happened to the host at which a roll is paused or was cancelled. It returns "" for
// any other roll. A pause or a cancellation stops no migration, program or reboot that has begun, so the step alone
// does not say how far the host is.
func describeInterruption(s *ledger.State, r *ledger.Rollout) string {
	if r.State != ledger.RollPaused && r.State != ledger.RollCancelled {
		return ""
	}
	place := map[ledger.RollStep]string{
		ledger.RollPrepare: "before its drain",
		ledger.RollDrain:   "during its drain",
		ledger.RollRun:     "at its program",
		ledger.RollReboot:  "at its reboot",
		ledger.RollReady:   "after its update",
		ledger.RollCheck:   "at its check",
		ledger.RollReturn:  "after its update",
	}[r.Step]
	parts := []string{fmt.Sprintf("%s %s", r.State, cmp.Or(place, "at the step "+string(r.Step)))}
	switch h := s.Hosts[r.Host]; {
	case h == nil:
		parts = append(parts, "it was removed")
	case r.JobFailed:
		parts = append(parts, "that program did not report success")
	case r.Step != ledger.RollReboot:
	case h.Boot != r.Boot:
		parts = append(parts, "it has rebooted")
	default:
		parts = append(parts, "Haven has not seen it boot again")
	}
	here, away := countVMsOf(s, r.Host)
	if here > 0 && r.Step == ledger.RollDrain && r.Active() {
		parts = append(parts, plain.Count(here, "VM")+" still on it")
	}
	if away > 0 {
		parts = append(parts, plain.Count(away, "VM")+" not back yet")
	}
	return strings.Join(parts, "; ")
}

// countVMsOf counts the VMs that run on a host, and those that have left it and are to return.
func countVMsOf(s *ledger.State, host haven.HostID) (here, away int) {
	for _, vm := range s.VMs {
		if recovery.AwayFrom(vm, host) {
			away++
		} else if vm.Owner == host && vm.RunsOrStarts() {
			here++
		}
	}
	return here, away
}

// ViewShutdown describes a cluster shutdown for the API. d may be nil. waiting is Decision.Waiting of the
// shutdown's latest decision.
func ViewShutdown(d *ledger.Shutdown, waiting string) client.Shutdown {
	if d == nil {
		return client.Shutdown{State: client.StateNone, Summary: "The cluster is not shut down."}
	}
	text := map[ledger.ShutdownPhase]string{
		ledger.ShutdownStopping:    "The cluster is shutting down",
		ledger.ShutdownPoweringOff: "The hosts are powering off",
		ledger.ShutdownStarting:    "The cluster is starting after its shutdown",
		ledger.ShutdownOver:        "The cluster shutdown is over",
	}[d.Phase]
	return client.Shutdown{
		State: string(d.Phase), Summary: plain.Sentence(plain.Detailed(text, waiting)),
		By: d.By, Reason: d.Reason, At: d.At, Hosts: slices.Sorted(maps.Keys(d.Boots)), WaitsForGuests: d.AwaitsGuests(),
	}
}

// Status describes the planned work that is in progress, or returns "".
func Status(s *ledger.State) string {
	switch {
	case s.Shutdown.Active():
		return ViewShutdown(s.Shutdown, "").Summary
	case s.Rollout.Active():
		return ViewRoll(s, s.Rollout, "").Summary
	}
	return ""
}
