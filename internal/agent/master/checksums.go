package master

import (
	"fmt"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
)

// checksums compares the hosts' copies of the ledger with the master's. All come from the same log,
// so a mismatch means that two agent versions apply it differently, or that a disk or memory is
// corrupt.
type checksums struct {
	mu sync.Mutex
	// differ is the log index of each host's latest mismatch.
	differ map[haven.HostID]uint64
}

// compareChecksum checks a host's ledger checksum against this agent's own, and notifies once for each
// mismatch. It cannot tell which copy is right.
func (sv *Server) compareChecksum(host haven.HostID, theirs peer.LedgerMark) {
	if !sv.checksums.newMismatch(host, theirs, sv.d.Ledger.RecentFingerprints()) {
		return
	}
	sv.d.Log.Error("two copies of the ledger differ", "host", host, "index", theirs.Index)
	sv.d.Notices.Notify(notify.Event{
		Kind: notify.KindLedgerDiffers, Host: host, ID: notify.NewID(notify.KindLedgerDiffers, string(host), fmt.Sprint(theirs.Index)),
		Text: fmt.Sprintf("The ledgers of %s and of the master, %s, differ at log entry %d, although both applied the same log.",
			host, sv.d.Host, theirs.Index),
	})
}

// newMismatch reports whether a host's checksum differs from this agent's at an index that was not
// reported before.
func (c *checksums) newMismatch(host haven.HostID, theirs peer.LedgerMark, own []ledger.IndexedFingerprint) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range own {
		if m.Index != theirs.Index || m.Sum == theirs.Sum || c.differ[host] == m.Index {
			continue
		}
		if c.differ == nil {
			c.differ = map[haven.HostID]uint64{}
		}
		c.differ[host] = m.Index
		return true
	}
	return false
}
