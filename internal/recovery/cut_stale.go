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

// StopStale asks a host to destroy its stale copies, and to confirm that they have no pending writes. A stale copy
// is the QEMU process of a VM that a storage cut has freed for a restart elsewhere.
type StopStale struct {
	Host   haven.HostID
	Boot   haven.BootID
	Copies []ledger.FencedVM
}

// Key allows one request per host at a time.
func (a StopStale) Key() string { return "stop-stale/" + string(a.Host) }

// stopAlarmAfter is how many requests may fail before an operator is notified. The first often
// meets a host whose libvirt is still waking up.
const stopAlarmAfter = 3

// maskStaleCopies changes the input so that stale copies appear shut off. They cannot write, so they are not
// duplicates, and must never be mistaken for the VM itself.
func (ct *cutter) maskStaleCopies(s *ledger.State) {
	own := false
	for _, id := range ct.hostIDs {
		h := s.Hosts[id]
		n := len(h.StaleCopies)
		if h.Cut != nil {
			n++ // Account for copies that a restored ledger does not list.
		}
		if n != ct.stale[id] {
			if n < ct.stale[id] {
				ct.inventories.discard(id) // The cached inventory may still list a destroyed copy, which would now look like a real VM.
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
		inv := &view.RawInventory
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

// fencedOn reports whether any process of a VM on a host must be a stale copy. That is not so if the heartbeats of
// a later, unregistered boot list the VM, because that boot may have restored its own storage access.
func (ic *inventoryCache) fencedOn(h *ledger.Host, id haven.VMID) bool {
	return h.HasStaleCopy(id) && !ic.known(h).ListedInUnregisteredBoot(id)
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
			if d.EverVerified && !d.Verified && ic.cfg.mayCover(id, d.Name, vm) {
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
