package cli

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// recoveryText says whether recovery would work.
func recoveryText(st client.Status) string {
	r := st.Readiness
	switch {
	case !st.Armed:
		return disarmedText(st)
	case r == nil:
		return "armed"
	case r.ReadyOnlyForHangs():
		return "armed, but a host that loses all power needs an operator"
	case r.State == client.ReadinessReady:
		return "armed and ready"
	case len(r.Problems) > 0 && r.Problems[0].Cause == client.CauseShutdown:
		return "paused until the cluster shutdown is over"
	case len(r.Problems) > 0 && r.Problems[0].Cause == client.CauseCephRecovering:
		return "armed, but at risk until Ceph has recovered"
	case r.State == client.ReadinessUnknown:
		return "readiness is not known"
	}
	var hosts []string
	for _, h := range r.Hosts {
		if h.Hang.Recovers == haven.No {
			hosts = append(hosts, string(h.Host))
		}
	}
	const named = 5
	switch {
	case len(hosts) == 0 && r.FailsForPulledPlug():
		return "NOT READY for a host that loses all power"
	case len(hosts) == 0 && len(r.Hosts) > 0:
		return "armed, but a problem needs an operator"
	case len(hosts) == len(r.Hosts):
		return "NOT READY for the failure of any host"
	case len(hosts) > named:
		return fmt.Sprintf("NOT READY for the failure of %d of %d hosts", len(hosts), len(r.Hosts))
	}
	return "NOT READY for the failure of " + strings.Join(hosts, ", ")
}

// showReadiness lists the problems, if there are any, after an empty line.
func (a *app) showReadiness(r *client.Readiness) {
	if r != nil && len(r.Problems) > 0 {
		a.printf("\n")
		a.showProblems(r.Problems)
	}
}

// showProblems lists readiness problems, each with its fix.
func (a *app) showProblems(problems []client.ReadinessProblem) {
	labels := map[client.ProblemLevel]string{client.LevelBlocking: "PROBLEM", client.LevelPending: "Pending", client.LevelWarning: "Warning"}
	for _, p := range problems {
		text := p.Text()
		if len(p.Hosts) > 0 { // Text names only the first hosts.
			text = plain.Join(p.Hosts) + ": " + p.Detail
		}
		a.printField(labels[p.Level], text)
		if p.Fix != "" {
			a.printField("  Fix", p.Fix)
		}
	}
}

// unhealthyError is the error of a failed check. It names the cause, for a monitor that shows only this line.
func unhealthyError(st client.Status) error {
	why := st.Sentence
	if r := st.Readiness; r != nil && r.State == client.ReadinessNotReady && !strings.Contains(why, r.Summary) {
		why += " " + r.Summary
	}
	return exitError{ExitUnhealthy, fmt.Errorf("the cluster is not healthy. %s", why)}
}
