package master

import (
	"fmt"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/peer"
)

// copies compares the hosts' copies of the ledger with this one. All are made of the
// same log: two that differ mean that two versions of the agent do not apply it alike,
// or that a disk or memory lied.
type copies struct {
	mu sync.Mutex
	// differ has, for each host, the latest mark at which it differed.
	differ map[haven.HostID]uint64
}

// Compare holds what a host reports against this agent's own marks, and tells people
// once for each mark at which they differ. Which of the two is right is not known.
func (sv *Server) Compare(host haven.HostID, told peer.LedgerMark) {
	if !sv.copies.news(host, told, sv.d.Ledger.Marks()) {
		return
	}
	sv.d.Log.Error("two copies of the ledger differ", "host", host, "index", told.Index)
	sv.d.Notices.Notify(notify.Event{
		Kind: notify.KindLedgerDiffers, Host: host, ID: notify.NewID(notify.KindLedgerDiffers, string(host), fmt.Sprint(told.Index)),
		Text: fmt.Sprintf("the ledgers of %s and of the master, %s, differ at log entry %d, though both applied the same log", host, sv.d.Host, told.Index),
	})
}

// news says whether a mark is the first one at which a host differs so.
func (c *copies) news(host haven.HostID, told peer.LedgerMark, own []ledger.Mark) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range own {
		if m.Index != told.Index || m.Sum == told.Sum || c.differ[host] == m.Index {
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
