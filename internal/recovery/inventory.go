package recovery

import (
	"cmp"
	"maps"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// inventoryCache queries hosts for their inventories, which list their VMs. It decides which answers are recent
// enough to prove that a host does not have a VM (rule P1 in docs/dev/safety-rules.md).
type inventoryCache struct {
	*stepContext

	replies map[haven.HostID]inventoryReply // the latest from each host
	queried map[haven.HostID]time.Time      // when each host was last queried
	phases  map[haven.VMID]phaseRecord
	atOwner map[haven.VMID]time.Time // when a VM was last seen on its owner
	// helperLists has the last VM list from the helper of a host that runs without its agent.
	helperLists map[haven.HostID]helperList
	survey      hostSurvey                  // of the current step
	darkHosts   map[haven.HostID]darkResult // of the current step

	handOvers    int // how often this master has asked to hand its role to another host
	lastHandOver time.Time
}

func newInventoryCache(sc *stepContext) *inventoryCache {
	return &inventoryCache{
		stepContext: sc,
		replies:     map[haven.HostID]inventoryReply{},
		queried:     map[haven.HostID]time.Time{},
		phases:      map[haven.VMID]phaseRecord{},
		atOwner:     map[haven.VMID]time.Time{},
		helperLists: map[haven.HostID]helperList{},
		darkHosts:   map[haven.HostID]darkResult{},
	}
}

// inventoryReply is a host's answer to an inventory query.
type inventoryReply struct {
	inv       haven.Inventory
	queriedAt time.Time
	// notBefore is set by discard: an answer to an earlier query is out of date.
	notBefore time.Time
}

// phaseRecord records since when this master has seen a VM in one phase of one epoch. Only an
// inventory requested after that is evidence about the phase.
type phaseRecord struct {
	epoch haven.Epoch
	phase ledger.Phase
	since time.Time
	// unknownSince is since when some host's answer about the VM has been missing without a break.
	unknownSince time.Time
}

// queryEvery is the least time between two inventory queries to one agent.
const queryEvery = 200 * time.Millisecond

// trackPhases records since when each VM has been in its phase.
func (ic *inventoryCache) trackPhases(s *ledger.State) {
	ic.survey = hostSurvey{}
	clear(ic.darkHosts)
	for id, vm := range s.VMs {
		if at := ic.phases[id]; at.epoch != vm.Epoch || at.phase != vm.Phase || at.since.IsZero() {
			ic.phases[id] = phaseRecord{epoch: vm.Epoch, phase: vm.Phase, since: ic.now}
		}
	}
}

// phaseSince returns since when this master has seen a VM in its current phase and epoch.
func (ic *inventoryCache) phaseSince(id haven.VMID) time.Time { return ic.phases[id].since }

// lastAtOwner returns when a VM was last seen on its owner, or the zero time.
func (ic *inventoryCache) lastAtOwner(id haven.VMID) time.Time { return ic.atOwner[id] }

// markAtOwner records that a VM is on its owner.
func (ic *inventoryCache) markAtOwner(id haven.VMID) {
	ic.atOwner[id] = ic.now
	ic.stopWaiting(id)
}

// excludeDormant keeps VMs away from hosts whose libvirt was not running when they were queried,
// and has not listed its VMs since.
func (ic *inventoryCache) excludeDormant() {
	own := false
	for id, a := range ic.replies {
		if !a.inv.Dormant || ic.in.Hosts[id].LastInventory().Complete {
			continue
		}
		if !own {
			ic.in.Hosts, own = maps.Clone(ic.in.Hosts), true
		}
		view := ic.in.Hosts[id]
		view.RefusalReason = cmp.Or(view.RefusalReason, "libvirt is not running there")
		ic.in.Hosts[id] = view
	}
}

// query returns a host's inventory if it was requested after since and is recent enough. Otherwise
// it requests one.
func (ic *inventoryCache) query(host haven.HostID, since time.Time) (haven.Inventory, bool) {
	if a, ok := ic.replies[host]; ok && a.queriedAt.After(since) && ic.now.Sub(a.queriedAt) <= ic.cfg.AbsenceAge {
		return a.inv, true
	}
	if last, ok := ic.queried[host]; ok && last.After(since) && ic.now.Sub(last) < queryEvery {
		ic.wake(queryEvery - ic.now.Sub(last))
		return haven.Inventory{}, false
	}
	if ic.begin(ListVMs{host}) {
		ic.queried[host] = ic.now
	}
	return haven.Inventory{}, false
}

// queryDone stores a host's inventory, unless a newer one is stored.
func (ic *inventoryCache) queryDone(act ListVMs, d Done) {
	if d.Err != nil || d.Inventory == nil || d.Inventory.Host != act.Host {
		return
	}
	if last := ic.replies[act.Host]; !d.Begun.Before(later(last.queriedAt, last.notBefore)) {
		ic.replies[act.Host] = inventoryReply{inv: *d.Inventory, queriedAt: d.Begun}
	}
}

// discard forgets a host's answer, and ignores those that are on their way.
func (ic *inventoryCache) discard(host haven.HostID) {
	ic.replies[host] = inventoryReply{notBefore: ic.now}
}

// lastAnswer returns a host's answer to the last query, however old.
func (ic *inventoryCache) lastAnswer(host haven.HostID) haven.Inventory { return ic.replies[host].inv }

// pruneRemovedVMs forgets the VMs that have left the ledger, and returns them.
func (ic *inventoryCache) pruneRemovedVMs(s *ledger.State) (removed []haven.VMID) {
	for id := range ic.phases {
		if s.VMs[id] == nil {
			delete(ic.phases, id)
			delete(ic.atOwner, id)
			removed = append(removed, id)
		}
	}
	return removed
}
