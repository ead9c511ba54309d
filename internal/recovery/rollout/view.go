package rollout

import (
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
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
		}
		v.Hosts = append(v.Hosts, row)
	}
	return v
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
