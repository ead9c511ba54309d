package summary

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// lastResort says how to get a master without the lost voters, or returns "" if one of them is known to be up. A
// quorum recovery on a host that is only cut off makes a second master, so no other code may advise it.
func (f Facts) lastResort(lost []haven.HostID) string {
	isUp := func(id haven.HostID) bool { return writesHeartbeats(f.host(id)) }
	switch left := f.LocalHost.ReachableVoters; {
	case f.LocalHost.StoreVotesForOther, slices.ContainsFunc(lost, isUp):
		return ""
	case len(left) == 0:
		return `Only if all voters are permanently gone, follow "All voters are lost" in the manual, which ends with 'haven restore'.`
	default: // Every survivor names the same host, so that the quorum is not recovered twice.
		return fmt.Sprintf("If the missing voters are only cut off, this makes two masters. Only if they are permanently gone, run on %s: "+
			"systemctl stop havend && havend --recover-quorum YOUR-NAME", left[0])
	}
}
