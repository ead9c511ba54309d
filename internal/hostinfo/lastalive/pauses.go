package lastalive

import (
	"time"

	"github.com/haven-ha/haven"
)

// initialPauses follows the VMs of one boot whose process was paused when a report first listed it. A migration leaves
// a VM so on its target, and libvirt does not tell that from a user's pause.
type initialPauses struct {
	ran    map[haven.VMID]bool // the VMs whose present process has been listed unpaused
	latest map[haven.VMID]pause
}

// pause lasts until a report shows the VM unpaused, in the same process or a later one.
type pause struct{ since, until time.Time }

func (p *initialPauses) observe(inv *haven.Inventory, at time.Time) {
	if p.latest == nil || len(p.latest) > maxStopped {
		p.latest = map[haven.VMID]pause{}
	}
	ran := map[haven.VMID]bool{}
	for _, vm := range inv.VMs {
		if !vm.State.Present() {
			continue
		}
		ran[vm.ID] = p.ran[vm.ID] || (vm.State != haven.VMPaused && vm.State != haven.VMIncoming)
		last, known := p.latest[vm.ID]
		switch lasts := known && last.until.IsZero(); {
		case ran[vm.ID] && lasts:
			p.latest[vm.ID] = pause{last.since, at}
		case !ran[vm.ID] && !lasts:
			p.latest[vm.ID] = pause{since: at}
		}
	}
	p.ran = ran
}

// HadNotRunYet reports whether, at a given time, the reports of a boot had shown a VM's latest process only as paused.
func (t *Tracker) HadNotRunYet(host haven.HostID, id haven.BootID, vm haven.VMID, at time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.find(host, id)
	if b == nil || at.Sub(b.lists[Report].at) > Interval { // The reports went to another master by then.
		return false
	}
	p, known := b.pauses.latest[vm]
	return known && !at.Before(p.since) && (p.until.IsZero() || at.Before(p.until))
}
