package failover

import (
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// hungShutdownFindings asks the operator to decide about a host that hangs in its shutdown before its guests have
// stopped. Only fencing helps then, because a stopping agent withdraws its lease and stops its watchdog. P4 forbids
// fencing by default.
func hungShutdownFindings(f Facts) []finding {
	if len(f.HungShutdownOutlastsTrust) > 0 {
		return []finding{lateFenceFinding(f)}
	}
	if !f.HungShutdownUndecided {
		return nil
	}
	const detail = "if a host hangs in its shutdown, its VMs wait for an operator, because response.shutdown.fence is not set"
	const fix = "To accept that they wait, set it to false. To let Haven fence such a host: haven config set response.shutdown.fence=true"
	x := blocking(client.CauseHungShutdown, "", detail, fix).asRisk()
	x.fixInFiles = "In haven.yaml on every host, set it to true to let Haven fence such a host, or to false to accept that they wait. " +
		"Then restart the agents one at a time"
	return []finding{x}
}

// lateFenceFinding says that fencing after a hung shutdown would come too late to be a proof.
func lateFenceFinding(f Facts) finding {
	const namedHosts = 3
	detail := "after a hang in the shutdown of " + plain.JoinAtMost(f.HungShutdownOutlastsTrust, namedHosts) +
		", the VMs wait for an operator, because Haven trusts a switched outlet or a fence program for only ten minutes"
	const fix = "Let Haven fence such a host sooner: haven config set response.shutdown.restart_after=8m"
	x := blocking(client.CauseHungShutdown, "", detail, fix).asRisk()
	x.fixInFiles = "In haven.yaml on every host, set response.shutdown.restart_after to 8m. Then restart the agents one at a time"
	return x
}
