package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// checkStoreVote checks the store that casts the third vote in a cluster of two hosts.
func checkStoreVote(b *reportBuilder, s *Collected) {
	const noMajority = "If one host fails, the other has no majority, and restarts nothing."
	switch vote := s.Cluster.StoreVote; {
	case s.LocalOnly: // Only the agent knows who votes.
	case vote.Store == "":
		b.warn("", "there are two hosts, no witness, and no store that votes"+prefixed(": ", vote.Error), noMajority,
			"A store in a directory or on a block device gets a vote within a minute, once both hosts run this version. Otherwise add a witness.")
	case vote.Error != "":
		b.fail(s.By, fmt.Sprintf("the vote of store %s cannot be used: %s", vote.Store, vote.Error), noMajority,
			fmt.Sprintf("Run 'haven store check %s' on that host. If the check passes, the store may be too slow to vote: reduce its load, or add a witness.", vote.Store))
	default:
		b.ok("", fmt.Sprintf("two hosts vote with store %s", vote.Store))
		checkDurable(b, s, vote.Store)
	}
}

// checkDurable warns if the voting store may lose acknowledged writes. A client cannot see how a
// server caches writes, so the warning stays until the operator has checked that.
func checkDurable(b *reportBuilder, s *Collected, name string) {
	const why = "If it forgets a vote, both hosts may become the master, and a VM may run twice."
	check := "Check that it has no write cache without a battery"
	for _, f := range s.Facts {
		for _, store := range f.Stores {
			if store.Name != name || store.Mount == nil {
				continue
			}
			if o, is := option(*store.Mount, "nobarrier", "barrier=0", "nostrictsync", "cache=loose", "cache=singleclient"); is {
				b.warn(f.Host, fmt.Sprintf("store %s votes, and is mounted %s", name, o), why, "Mount it without that option.")
			}
			if isNFS(*store.Mount) {
				check = "Check that the NFS server does not export it async or from ZFS with sync=disabled"
			}
		}
	}
	if durable := s.Cluster.DurableStores; !slices.Contains(durable, name) {
		b.warn("", fmt.Sprintf("store %s votes, and Haven cannot tell whether it can lose acknowledged writes", name), why,
			fmt.Sprintf("%s, and that it never fails over to an asynchronous replica. Then run: haven config set 'heartbeat.durable_stores=[%s]'",
				check, strings.Join(append(slices.Clone(durable), name), ",")))
	}
}
