package failover

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// plugFindings returns the finding about a host whose VMs would stay down, or might, after it lost power together
// with its BMC. mains are the obstacles to that recovery, and afterHang and afterPlug the host's outcomes. Whatever
// the obstacle, the cause is CausePowerLoss, because one setting accepts them all.
func plugFindings(f Facts, h *Host, mains []finding, afterHang, afterPlug haven.Tri) []finding {
	x, found := plugObstacle(h, mains, afterHang, afterPlug)
	onStandby := h.MainsLoss.WatchdogStandby != "" || h.MainsLoss.LeaseStandby != ""
	switch {
	case !found:
		return nil
	case x.level == client.LevelPending && (f.PlugAccepted || f.Upgrading || h.Down):
		return nil
	case x.level == client.LevelPending:
	case f.PlugAccepted:
		x.level = client.LevelWarning
	case f.Upgrading:
		x.level, x.fix = client.LevelWarning, x.fix+". After the upgrade, this fails the check until you add one or accept it"
	case h.Down: // That fails the check, and also explains why it has no proof.
		x.level = client.LevelWarning
	case onStandby && (afterHang != haven.Yes || h.VMs == 0): // The cause of the standby is the problem, if there is one.
		x.level = client.LevelWarning
	case onStandby: // The cause has just ended.
		x.level = client.LevelPending
	default:
		x.fix += ". " + holds.AcceptPulledPlug(f.SettingsInFiles)
	}
	return []finding{x}
}

// plugObstacle describes why a pulled plug would end worse than a hang, or why it needs a proof that the host lacks.
func plugObstacle(h *Host, mains []finding, afterHang, afterPlug haven.Tri) (x finding, found bool) {
	level, outcome := client.LevelBlocking, "VMs stay down"
	switch {
	case h.MainsLoss.NeedsBMC:
		return noProofWithoutBMC(h), true
	case afterPlug == haven.Yes, afterPlug == afterHang, afterHang == haven.No:
		return x, false
	case afterPlug == haven.Unknown:
		level, outcome = client.LevelPending, "it is not known whether VMs would restart"
	}
	i := slices.IndexFunc(mains, func(x finding) bool { return x.outcomeLevel() == level })
	if i < 0 {
		return x, false
	}
	cause := merge(mains[i : i+1])[0]
	if mains[i].host == h.ID { // So that hosts with the same fault share one problem.
		cause = client.ReadinessProblem{Detail: mains[i].detail, Fix: mains[i].fix}
	}
	detail := "after a power loss that includes the BMC, " + outcome + ": " + cause.Text()
	return blocking(client.CausePowerLoss, h.ID, detail, cause.Fix).withLevel(level), true
}
