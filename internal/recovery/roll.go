package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// roll is what one step needs of all hosts for each of many VMs, found out once: a
// thousand VMs may wait, and two hundred hosts be asked about each.
type roll struct {
	taken bool
	hosts []haven.HostID // whose word is needed
	held  haven.Hold     // of the whole cluster, after a restore
	// absent is the word of every host, all asked after since, about every VM that is
	// not in some. It is nil while a word is missing.
	absent []ledger.Absence
	since  time.Time
	some   map[haven.VMID]bool
	// awaited is what is missing for a VM that was freed at freed, and so for those
	// that were freed later.
	awaited *words
	freed   time.Time
}

// callRoll looks at the answers of all hosts, once in a step.
func (ic *inventoryCache) callRoll(s *ledger.State) *roll {
	r := &ic.survey
	if r.taken {
		return r
	}
	*r = roll{taken: true, hosts: s.MayHave(), held: generation(s), since: ic.now, some: map[haven.VMID]bool{}}
	for _, host := range ic.hostIDs {
		vms, known := ic.unregistered(s, host)
		if !known {
			return r
		}
		for _, id := range vms {
			r.some[id] = true
		}
	}
	all := make([]ledger.Absence, 0, len(r.hosts))
	for _, host := range r.hosts {
		a, boot := ic.replies[host], s.Hosts[host].Boot
		if !ic.in.Hosts[host].Connected || a.asked.IsZero() || ic.now.Sub(a.asked) > ic.cfg.AbsenceAge || a.inv.Boot != boot || !a.inv.Complete {
			return r
		}
		for _, info := range a.inv.VMs {
			if info.State.Present() {
				r.some[info.ID] = true
			}
		}
		for _, id := range a.inv.Processes {
			r.some[id] = true
		}
		if a.asked.Before(r.since) {
			r.since = a.asked
		}
		all = append(all, ledger.Absence{Host: host, Boot: boot, Via: "inventory"})
	}
	r.absent = all
	return r
}

// wordOn is what words says of a VM that nobody may run, without asking each host
// again when what is known of all says enough.
func (ic *inventoryCache) wordOn(s *ledger.State, vm *ledger.VM) words {
	r, since := ic.callRoll(s), ic.phases[vm.ID].at
	if r.absent != nil && r.since.After(since) && !r.some[vm.ID] {
		return words{absent: r.absent}
	}
	if r.awaited != nil && !since.Before(r.freed) && !vm.OnTheMove() {
		return *r.awaited
	}
	said := ic.words(s, vm)
	if !said.all() && !said.special && !vm.OnTheMove() && len(said.present) == 0 {
		r.awaited, r.freed = &said, since
	}
	return said
}
