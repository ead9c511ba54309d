package sim

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/storagebeat"
)

// darkRule checks P1's rule for the hosts that an order did not wait for. It uses only the
// committed commands and the true state of the world.
type darkRule struct {
	given  map[haven.VMID]holder // last, even if that boot has reported the VM gone since
	moving map[haven.VMID]ledger.Migration
	ran    map[placed]span
	// last is where a VM is last known to have run, and guarded the boots that said that they enforce the guard.
	last    map[haven.VMID]haven.HostID
	guarded map[holder]bool
}

// placed is a VM in one boot of one host.
type placed struct {
	holder
	vm haven.VMID
}

// span is when a VM last ran somewhere. to is 0 while it runs.
type span struct{ from, to time.Duration }

func newDarkRule() *darkRule {
	return &darkRule{
		given: map[haven.VMID]holder{}, moving: map[haven.VMID]ledger.Migration{}, ran: map[placed]span{},
		last: map[haven.VMID]haven.HostID{}, guarded: map[holder]bool{},
	}
}

// followDark records an event, and checks it if it is an order.
func (k *checker) followDark(e Event) {
	d, at := k.dark, placed{holder{e.Host, e.Boot}, e.VM}
	if e.What == What(world.VMRuns) {
		for other, ran := range d.ran { // The source of a migration has no event for its end.
			if other.vm == e.VM && ran.to == 0 && e.Order.Name == string(world.ByMigration) {
				d.ran[other] = span{ran.from, e.At}
			}
		}
		d.ran[at] = span{from: e.At}
	}
	if e.What == What(world.VMEnds) {
		d.ran[at] = span{d.ran[at].from, e.At}
	}
	if e.What != Commit || e.Refused != nil {
		return
	}
	switch c := e.Command.(type) {
	case ledger.Found: // A restored ledger has another history.
		clear(d.given)
		clear(d.moving)
		clear(d.last)
	case ledger.ReportGuard:
		d.guarded[holder{c.Host, c.Guard.Boot}] = c.Guard.Enforced
	case ledger.ReportOrder:
		if c.Report.Status == haven.OrderStarted {
			d.last[c.Report.VM] = c.Host
		}
	case ledger.ProtectVM:
		d.last[c.VM] = c.Host
		d.given[c.VM] = holder{c.Host, c.Boot}
	case ledger.ObserveVM:
		d.given[c.VM] = holder{c.Host, c.Boot}
	case ledger.MoveVM:
		d.last[c.VM] = c.Host
		d.given[c.VM] = holder{c.Host, c.Boot}
		delete(d.moving, c.VM)
	case ledger.RelocateVM:
		d.last[c.VM] = c.To
		d.given[c.VM] = holder{c.To, c.ToBoot}
	case ledger.BeginMigration:
		d.moving[c.VM] = c.Migration
	case ledger.EndMigration:
		delete(d.moving, c.VM)
	case ledger.UnprotectVM:
		delete(d.moving, c.VM)
	case ledger.CommitOrder:
		for _, host := range c.Dark {
			if why := k.mustAwait(c, holder{host.Host, host.Boot}); why != "" {
				k.broken("P1", "order %s did not wait for %s, although %s", c.Order.ID, host.Host, why)
			}
		}
		d.given[c.Order.VM] = holder{c.Order.Target, c.Order.TargetBoot}
		delete(d.moving, c.Order.VM)
	}
}

// mustAwait returns why an order had to wait for a host, or "". It looks at the time of the
// decision, because an entry may wait long for a majority.
func (k *checker) mustAwait(c ledger.CommitOrder, h holder) string {
	vm, decided, term := c.Order.VM, c.At.Sub(k.c.begun), c.Order.Term.Term
	switch m := k.dark.moving[vm]; {
	case k.c.config.Restart.WaitForDarkHosts:
		return "the strict rule is configured"
	case k.c.s.NoHeartbeats && !k.c.s.Guard:
		return "there is neither a store nor a start guard"
	case k.dark.given[vm] == h:
		return "the ledger gave it the VM"
	case (m.To == h.host || m.From == h.host) && m.Term.Generation == c.Order.Term.Generation: // A restore ends it.
		return "it is one end of an open migration"
	case k.lastHeartbeatsList(h, vm):
		return "its last heartbeat lists the VM"
	}
	for master, r := range k.led {
		if r.term != term || k.c.fork.Load() != nil {
			continue
		}
		l := k.link(master, h.host)
		if l.sees && decided-l.alive >= seenFor {
			if why := k.mustAwaitAlive(c.Order, h); why != "" {
				return "the master could see it on the network, and " + why
			}
		}
		if since, ok := k.writingSince[h.host]; ok && decided-since >= seenFor && k.storeWorks(master) {
			return "its heartbeats were landing"
		}
		ran, ok := k.dark.ran[placed{h, vm}]
		if ok && l.met && l.near <= decided && l.near-max(ran.from, k.terms[term]) >= seenFor && (ran.to == 0 || ran.to >= l.near) {
			return "the VM ran there when it last reported"
		}
	}
	return ""
}

// mustAwaitAlive returns why an order had to wait for a host that is alive, or "".
func (k *checker) mustAwaitAlive(o haven.Order, h holder) string {
	switch last, known := k.dark.last[o.VM]; {
	case !k.dark.guarded[h]:
		return "it did not enforce the start guard"
	case known && last != o.Target:
		return "the VM ran last on " + string(last)
	}
	return ""
}

// lastHeartbeatsList reports whether the last heartbeat of a boot lists a VM on every store.
func (k *checker) lastHeartbeatsList(h holder, vm haven.VMID) bool {
	stores := k.c.heartbeatStores()
	for _, s := range stores {
		s.mu.Lock()
		data := s.first.last[h.host]
		s.mu.Unlock()
		b, err := storagebeat.Decode(data)
		if err != nil || s.mixed.Load() || b.Boot != h.boot || !slices.Contains(b.VMs, vm) {
			return false
		}
	}
	return len(stores) > 0
}
