package predict

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// QuorumWarning returns a warning if the loss of one more voter would lose the quorum, or "". No VM
// would be restarted then, whatever the capacity.
func (pl *Planner) QuorumWarning() string {
	live, all := pl.votesWithout()
	if all == 0 || 2*(live-1) > all {
		return ""
	}
	return fmt.Sprintf(" But only %d of %d voters are there: if one more of them failed, nothing would be restarted.", live, all)
}

// NoMajority returns an explanation if the failure of these hosts would lose the quorum, or "".
func (pl *Planner) NoMajority(failed ...haven.HostID) string {
	live, all := pl.votesWithout(failed...)
	if all == 0 || 2*live > all {
		return ""
	}
	return fmt.Sprintf("%d of %d voters would be left, which is no majority", live, all)
}

// votesWithout returns the number of reachable voters outside failed, and the number of all voters.
func (pl *Planner) votesWithout(failed ...haven.HostID) (live, all int) {
	voters := pl.d.Consensus.KnownVoters()
	reached, _ := pl.d.SelfCheck.Reach()
	for _, id := range voters {
		j, _ := pl.d.Detector.Latest().Host(id)
		// Such a host may still answer probes.
		agentless := j.Verdict == haven.VerdictAgentDown || j.Verdict == haven.VerdictStopped || j.Verdict == haven.VerdictShutdown
		if reached.Has(id) && !agentless && !slices.Contains(failed, id) {
			live++
		}
	}
	return live, len(voters)
}
