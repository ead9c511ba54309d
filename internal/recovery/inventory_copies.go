package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// A resume, a readmission and a call to a cloud manager must rule out a copy of the VM on other hosts, as a start
// must (P1). But no order records the hosts' answers, so their latest reports and recent heartbeats suffice.

// lately returns the time after which a VM list must have been true to count as the host's present one.
func (c *Config) lately(now time.Time) time.Time { return now.Add(-c.DarkAfter - 2*c.AbsenceAge) }

// otherCopy is a host that has a VM, or may have it. The zero value means that no host does.
type otherCopy struct {
	host haven.HostID
	// listed is set if a report or a heartbeat names the VM. Otherwise the host has not confirmed that it lacks it.
	listed bool
}

// findOtherCopy looks for a copy of a VM on all hosts but the given ones. It prefers a host that lists the VM.
func (ic *inventoryCache) findOtherCopy(s *ledger.State, vm *ledger.VM, except ...haven.HostID) (found otherCopy) {
	for _, id := range ic.hostIDs {
		if slices.Contains(except, id) {
			continue
		}
		unregistered, known := ic.unregisteredVMs(s, id)
		if slices.Contains(unregistered, vm.ID) || ic.heartbeatLists(s.Hosts[id], vm.ID) {
			return otherCopy{host: id, listed: true}
		}
		if !known && found.host == "" {
			found.host = id
		}
	}
	for _, id := range ic.surveyHosts(s).hosts {
		if slices.Contains(except, id) {
			continue
		}
		switch has := ic.hasCopy(s, vm, s.Hosts[id]); {
		case has.Suggested():
			return otherCopy{host: id, listed: true}
		case has.Is == haven.Unknown && found.host == "":
			found.host = id
		}
	}
	return found
}

// heartbeatLists reports whether a host that does not report has just listed a VM, even if the ledger has ruled that
// host out.
func (ic *inventoryCache) heartbeatLists(h *ledger.Host, id haven.VMID) bool {
	k := ic.known(h)
	return !k.Connected && !ic.fencedOn(h, id) && k.HadVM(k.ListingBoot(), id, ic.cfg.lately(ic.now)).Is == haven.Yes
}

// hasCopy answers whether a host has a copy of a VM that can write.
func (ic *inventoryCache) hasCopy(s *ledger.State, vm *ledger.VM, h *ledger.Host) knowledge.Answer {
	k := ic.known(h)
	switch {
	case ic.fencedOn(h, vm.ID):
		return knowledge.Answer{Is: haven.No}
	case s.ClaimOn(vm.ID).Host == h.ID:
		return knowledge.Answer{Why: knowledge.Listed}
	case k.Connected && !k.CurrentInventory().Complete && k.CurrentInventory().Has(vm.ID) == haven.Unknown:
		// Only the reply to a query shows whether libvirt is stopped, and which VMs have files there.
		ic.query(h.ID, time.Time{})
		reply := ic.replies[h.ID]
		if reply.inv.Dormant && reply.inv.Boot == h.Boot && reply.queriedAt.After(ic.now.Add(-2*ic.cfg.AbsenceAge)) {
			return knowledge.InInventory(reply.inv, vm.ID)
		}
	}
	has := HasCopy(s, &ic.cfg, k, ic.listingBoot(s, vm, h), vm)
	if has.Is != haven.Unknown || has.Suggested() || k.Connected {
		return has
	}
	lists := ic.dark(s, h.ID).agentless
	if lists != nil && lists.whyMayHave(s, vm, h) == "" && s.MaySkipAgentlessHost(vm, vm.Owner, h) {
		return knowledge.Answer{Is: haven.No}
	}
	return has
}

// HasCopy answers whether a host has a VM now, by its report or else by the recent heartbeats of a boot. A dark
// host has no VM but those that it last listed.
func HasCopy(s *ledger.State, cfg *Config, k *knowledge.Host, boot haven.BootID, vm *ledger.VM) knowledge.Answer {
	if k.Connected {
		return knowledge.InInventory(k.CurrentInventory(), vm.ID)
	}
	had := k.HadVM(boot, vm.ID, cfg.lately(k.At))
	if had.Is != haven.Unknown || had.Suggested() {
		return had
	}
	if vm.MigratesByHand() { // Its target may be any host.
		return had
	}
	if d, _ := examineDark(cfg, k); d != nil && d.whyMayHave(s, vm, k.Ledger) == "" {
		return knowledge.Answer{Is: haven.No, Why: knowledge.ByDetector}
	}
	return had
}
