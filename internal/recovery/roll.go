package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// hostSurvey summarises the inventories of all hosts for one step. Without it, each of a thousand
// waiting VMs would be looked up on two hundred hosts.
type hostSurvey struct {
	done  bool
	hosts []haven.HostID // that must answer
	hold  haven.Hold     // on the whole cluster, after a restore
	// absent has every host's confirmation, each requested after since, for every VM that is not
	// in present. It is nil while an answer is missing.
	absent  []ledger.Absence
	since   time.Time
	present map[haven.VMID]bool
	// incomplete is the result for a VM that was freed at freedAt. It also applies to VMs that
	// were freed later.
	incomplete *presence
	freedAt    time.Time
}

// surveyHosts summarises the inventories of all hosts, once per step.
func (ic *inventoryCache) surveyHosts(s *ledger.State) *hostSurvey {
	r := &ic.survey
	if r.done {
		return r
	}
	*r = hostSurvey{done: true, hosts: s.MayHave(), hold: generation(s), since: ic.now, present: map[haven.VMID]bool{}}
	for _, host := range ic.hostIDs {
		vms, known := ic.unregisteredVMs(s, host)
		if !known {
			return r
		}
		for _, id := range vms {
			r.present[id] = true
		}
	}
	all := make([]ledger.Absence, 0, len(r.hosts))
	for _, host := range r.hosts {
		a, boot := ic.replies[host], s.Hosts[host].Boot
		if !ic.in.Hosts[host].Connected || a.queriedAt.IsZero() || ic.now.Sub(a.queriedAt) > ic.cfg.AbsenceAge || a.inv.Boot != boot || !a.inv.Complete {
			return r
		}
		for _, info := range a.inv.VMs {
			if info.State.Present() {
				r.present[info.ID] = true
			}
		}
		for _, id := range a.inv.Processes {
			r.present[id] = true
		}
		if a.queriedAt.Before(r.since) {
			r.since = a.queriedAt
		}
		all = append(all, ledger.Absence{Host: host, Boot: boot, Via: "inventory"})
	}
	r.absent = all
	return r
}

// presenceOfFreed is presenceOf for a freed VM. It skips the query of each host when the survey
// already gives the answer.
func (ic *inventoryCache) presenceOfFreed(s *ledger.State, vm *ledger.VM) presence {
	r, since := ic.surveyHosts(s), ic.phases[vm.ID].since
	if r.absent != nil && r.since.After(since) && !r.present[vm.ID] {
		return presence{absent: r.absent}
	}
	if r.incomplete != nil && !since.Before(r.freedAt) && !vm.OnTheMove() {
		return *r.incomplete
	}
	said := ic.presenceOf(s, vm)
	if !said.complete() && !said.vmSpecific && !vm.OnTheMove() && len(said.present) == 0 {
		r.incomplete, r.freedAt = &said, since
	}
	return said
}
