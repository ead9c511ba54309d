package predict

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// dormantValidFor is how long the reply of a host whose libvirt is stopped can rule a VM out. It covers a few rounds.
const dormantValidFor = 15 * time.Second

// dormantReply is such a reply, and when it was requested.
type dormantReply struct {
	inventory *haven.Inventory
	askedAt   time.Time
}

// fetchDormantInventories fetches the inventory of each host that reports an incomplete one, as the master does before
// it starts a VM. Unlike the periodic report, the answer shows whether libvirt is stopped on the host
// ("dormant"), and which VMs have left files there. The dormant inventories are cached.
func (pl *Planner) fetchDormantInventories(ctx context.Context, m *master.Term) {
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	var wg sync.WaitGroup
	asked, views := 0, m.LastInput().Hosts
	for _, id := range pl.d.Hosts.Hypervisors() {
		if !views[id].Connected || views[id].CurrentInventory().Complete || asked == peer.MaxStandbyHosts {
			pl.dormant.Delete(id)
			continue
		}
		asked++
		wg.Go(func() {
			askedAt := time.Now()
			if inv, err := pl.d.Actions.Inventory(ctx, id); err == nil && inv.Dormant {
				pl.dormant.Store(id, dormantReply{&inv, askedAt})
			} else {
				pl.dormant.Delete(id)
			}
		})
	}
	wg.Wait()
}

// dormantInventory returns the answer of a host whose libvirt is stopped, or nil.
func (pl *Planner) dormantInventory(m *master.Term, id haven.HostID) *haven.Inventory {
	if view := m.LastInput().Hosts[id]; !view.Connected || view.CurrentInventory().Complete {
		return nil
	}
	return pl.lastDormantReply(id).inventory
}

func (pl *Planner) lastDormantReply(id haven.HostID) dormantReply {
	stored, _ := pl.dormant.Load(id)
	reply, _ := stored.(dormantReply)
	return reply
}

// AddDormantInventories adds to the views of hosts whose libvirt is stopped which VMs have files there.
func (pl *Planner) AddDormantInventories(views map[haven.HostID]recovery.HostView) {
	for id, view := range views {
		reply := pl.lastDormantReply(id)
		if time.Since(reply.askedAt) < dormantValidFor && !view.RawInventory.Complete && reply.inventory.Boot == view.RawInventory.Boot {
			view.RawInventory.Dormant, view.RawInventory.Known = true, reply.inventory.Known
			views[id] = view
		}
	}
}
