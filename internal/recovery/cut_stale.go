package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// StopStale has a host destroy its stale copies, and confirm that no write of them is left.
type StopStale struct {
	Host   haven.HostID
	Boot   haven.BootID
	Copies []ledger.FencedVM
}

// Key of a request to stop stale copies.
func (a StopStale) Key() string { return "stop-stale/" + string(a.Host) }

// stopAlarmAfter is how many requests may fail before an operator is notified. The first often
// meets a host whose libvirt is still waking up.
const stopAlarmAfter = 3

// maskStaleCopies shows stale copies as shut off to the other parts. They cannot write, so they are
// no duplicates, and must never be taken for the VM.
func (ct *cutter) maskStaleCopies(s *ledger.State) {
	own := false
	for _, id := range ct.hostIDs {
		h := s.Hosts[id]
		n := len(h.StaleCopies)
		if h.Cut != nil {
			n++ // stands for copies that a restored ledger has forgotten
		}
		if n != ct.stale[id] {
			if n < ct.stale[id] {
				ct.inventories.discard(id) // It may list a copy that is gone, and nothing marks that as stale now.
			}
			ct.stale[id] = n
		}
		view, known := ct.in.Hosts[id]
		if len(h.StaleCopies) == 0 || !known {
			continue
		}
		if !own {
			ct.in.Hosts, own = maps.Clone(ct.in.Hosts), true
		}
		inv := &view.Inventory
		view.staleReported = slices.ContainsFunc(h.StaleCopies, func(c ledger.FencedVM) bool { return inv.Has(c.VM) == haven.Yes })
		inv.Processes = slices.DeleteFunc(slices.Clone(inv.Processes), h.HasStaleCopy)
		inv.VMs = slices.Clone(inv.VMs)
		for i, info := range inv.VMs {
			if h.HasStaleCopy(info.ID) {
				inv.VMs[i].State, inv.VMs[i].Reason = haven.VMShutOff, ""
			}
		}
		ct.in.Hosts[id] = view
	}
}

// stopStaleCopies has a host that is back destroy its stale copies, and records that they are gone.
func (ct *cutter) stopStaleCopies(s *ledger.State, h *ledger.Host, p *cutProgress) {
	view := ct.in.Hosts[h.ID]
	switch {
	case len(h.StaleCopies) == 0:
		p.gone, p.stop = nil, backoff{}
	case !view.Connected:
		p.gone = nil
	case len(p.gone) > 0 && !view.staleReported: // A report that still lists them would look like a duplicate.
		ct.propose(ledger.ClearStaleCopies{Host: h.ID, Boot: h.Boot, Copies: p.gone, Entry: ct.entry(nil, "%s stopped", plain.Count(len(p.gone), "stale VM copy"))})
		p.gone = nil
		ct.wake(time.Millisecond)
	case s.Disarm == nil && !ct.waitUntil(p.stop.after):
		ct.begin(StopStale{Host: h.ID, Boot: h.Boot, Copies: h.StaleCopies})
	}
}

// stopStaleDone handles a host's answer.
func (ct *cutter) stopStaleDone(s *ledger.State, act StopStale, d Done) {
	h := s.Hosts[act.Host]
	if h == nil || h.Boot != act.Boot || len(h.StaleCopies) == 0 {
		return
	}
	p := ct.progress(h)
	if d.Err == nil {
		p.gone, p.stop = act.Copies, backoff{after: ct.now.Add(time.Second)}
		return
	}
	if p.stop.fail(ct.now, d.Err); p.stop.n >= stopAlarmAfter && ct.in.Hosts[h.ID].Connected {
		ct.readmitFailed(h, "its stale copies are not confirmed gone: "+p.stop.why)
	}
}

// fencedOn reports whether whatever a host has of a VM is a stale copy. A later boot, whose agent
// has not registered, may have unfenced itself: a VM that its heartbeats list is no stale copy.
func (ic *inventoryCache) fencedOn(h *ledger.Host, id haven.VMID) bool {
	if !h.HasStaleCopy(id) {
		return false
	}
	b := ic.in.Hosts[h.ID].Beat
	for boot, vms := range b.OtherBoots {
		if h.Unregistered(boot) && slices.Contains(vms, id) {
			return false
		}
	}
	return !h.Unregistered(b.Boot) || !slices.Contains(b.VMs, id)
}

// lapsedCutHold returns the hold of a VM whose stale copy may be able to write again, because a cut
// that it depends on is no longer verified (P1).
func (ic *inventoryCache) lapsedCutHold(s *ledger.State, vm *ledger.VM) haven.Hold {
	if !ic.staleAnywhere(s, vm.ID) {
		return haven.Hold{}
	}
	for _, id := range ic.hostIDs {
		h := s.Hosts[id]
		if h.Cut == nil || !h.HasStaleCopy(vm.ID) {
			continue
		}
		for _, d := range h.Cut.Devices {
			if d.Needed && !d.Verified && ic.cfg.mayCover(id, d.Name, vm) {
				return haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: fmt.Sprintf(
					"storage fencing of %s through %s is no longer verified, so its stale copy there may write; repair the device, or power the host off and confirm that", id, d.Name)}
			}
		}
	}
	return haven.Hold{}
}

// staleAnywhere reports whether some host may have a stale copy of a VM.
func (ic *inventoryCache) staleAnywhere(s *ledger.State, id haven.VMID) bool {
	if ic.survey.stale == nil {
		ic.survey.stale = map[haven.VMID]bool{}
		for _, h := range s.Hosts {
			for _, c := range h.StaleCopies {
				ic.survey.stale[c.VM] = true
			}
		}
	}
	return ic.survey.stale[id]
}
