package failover

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

const fixLease = "For the remedy, see \"Why a host has no lease\" in docs/reference/storage-lease.md"

// leaseFindings says why a host has no storage lease, and what covers it instead. That is a warning: if the host
// needs the lease, another finding fails the check.
func leaseFindings(h *Host) []finding {
	if h.MissingLease == nil {
		return nil
	}
	detail := fmt.Sprintf("no storage lease, because %s; %s", h.MissingLease.Why, insteadOfLease(h))
	fix := fixLease
	if h.MissingLease.Why == recovery.TooFewVotersForLease {
		fix = "Add a third host or a witness with 'haven host add NAME'"
	}
	return []finding{blocking(client.CauseNoLease, h.ID, detail, fix).withLevel(client.LevelWarning)}
}

// insteadOfLease returns a clause about what recovers the VMs of a host without a storage lease.
func insteadOfLease(h *Host) string {
	switch proof := h.MainsLoss.ProofWithoutBMC; {
	case proof == haven.ProofWatchdog:
		return "its watchdog covers a pulled plug, in about " + plain.Duration(h.MissingLease.WatchdogWait)
	case proof == haven.ProofStorageCut:
		return "storage fencing covers a pulled plug"
	case proof != "":
		return "its fence devices cover a pulled plug"
	case h.MainsLoss.WatchdogStandby != "":
		return "its watchdog covers a pulled plug, once its standby has ended"
	case h.MissingLease.HasDevice:
		return "only its BMC covers it, so a pulled plug needs an operator"
	}
	return "nothing else covers it, so any failure needs an operator"
}
