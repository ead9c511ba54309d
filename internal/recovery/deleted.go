package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// What a user may want back of a deleted VM, such as its policy or its old definitions, is kept for KeepDeletedFor.
// Beyond MaxDeletedVMs the oldest go sooner, but none before KeepDeletedAtLeast.
const (
	KeepDeletedFor     = 30 * 24 * time.Hour
	KeepDeletedAtLeast = 10 * time.Minute
	MaxDeletedVMs      = 1000
)

// DeletedVM is a VM that no host has had since MissingSince. UsedAt orders those that were found missing together.
type DeletedVM struct {
	ID                   haven.VMID
	MissingSince, UsedAt time.Time
}

// ExpiredVMs returns the deleted VMs of which nothing is kept any longer, oldest first. It sorts deleted.
func ExpiredVMs(deleted []DeletedVM, now time.Time) (expired []haven.VMID) {
	slices.SortFunc(deleted, func(a, b DeletedVM) int {
		return cmp.Or(a.MissingSince.Compare(b.MissingSince), a.UsedAt.Compare(b.UsedAt), cmp.Compare(a.ID, b.ID))
	})
	for i, vm := range deleted {
		keepFor := KeepDeletedFor
		if i < len(deleted)-MaxDeletedVMs {
			keepFor = KeepDeletedAtLeast
		}
		if now.Sub(vm.MissingSince) >= keepFor {
			expired = append(expired, vm.ID)
		}
	}
	return expired
}

const (
	// A sweep gives way to failovers, but not for longer than maxSweepPause.
	sweepEvery    = time.Minute
	maxSweepPause = 10 * time.Minute
	// vmsPerCommand keeps a list of VMs well within one log entry.
	vmsPerCommand = 1000
)

// overrideSweeper ends the overrides of deleted VMs, or passes them on to their successors.
type overrideSweeper struct {
	*stepContext

	lastSweep  time.Time
	lastSearch time.Time // for successors
	// awaySince has the hypervisors that do not list their VMs, and the first sweep that found them so.
	awaySince map[haven.HostID]time.Time
}

func (sw *overrideSweeper) step(s *ledger.State) {
	sw.findSuccessors(s)
	waited := sw.now.Sub(later(sw.firstStep, sw.lastSweep))
	if s.Level < ledger.DeletedVMsLevel || waited < sweepEvery {
		return
	}
	if waited < maxSweepPause && sw.failoverUnderWay(s) {
		return
	}
	sw.lastSweep = sw.now
	hostLeftAt, listed := sw.latestDeparture(s), sw.listedWithoutRecord(s)
	var missing, found []haven.VMID
	var deleted []DeletedVM
	for id, w := range s.Overrides {
		exists := s.RecordOf(id) != nil || listed[id]
		switch {
		case exists && w.Missing():
			found = append(found, id)
		case exists, id == ledger.PlaceholderID(w.Name):
		case w.Missing():
			deleted = append(deleted, DeletedVM{ID: id, MissingSince: w.MissingSince, UsedAt: w.At})
		case w.At.After(hostLeftAt): // The VM of an earlier override may be on the host that is away.
			missing = append(missing, id)
		}
	}
	slices.Sort(found)
	slices.Sort(missing)
	for ids := range slices.Chunk(found, vmsPerCommand) {
		sw.propose(ledger.SweepOverrides{Found: ids, At: sw.now})
	}
	for ids := range slices.Chunk(missing, vmsPerCommand) {
		sw.propose(ledger.SweepOverrides{Missing: ids, At: sw.now})
	}
	for ids := range slices.Chunk(ExpiredVMs(deleted, sw.now), vmsPerCommand) {
		sw.propose(ledger.SweepOverrides{Expired: ids, At: sw.now})
	}
}

// latestDeparture returns a time by which every hypervisor that does not list its VMs had stopped doing so. It is zero
// if all list them.
func (sw *overrideSweeper) latestDeparture(s *ledger.State) (latest time.Time) {
	for _, host := range sw.hostIDs {
		away := s.Hosts[host].Role != haven.RoleWitness && !sw.currentInventory(host).Complete
		trackSince(sw.awaySince, host, away, sw.now)
		latest = later(latest, sw.awaySince[host])
	}
	return latest
}

// listedWithoutRecord returns the VMs in the hosts' last reports of which the ledger has only an override.
func (sw *overrideSweeper) listedWithoutRecord(s *ledger.State) map[haven.VMID]bool {
	listed := map[haven.VMID]bool{}
	for _, host := range sw.hostIDs {
		vms := sw.lastInventory(host).VMs
		for i := range vms {
			if id := vms[i].ID; s.Overrides[id] != nil && s.RecordOf(id) == nil {
				listed[id] = true
			}
		}
	}
	return listed
}
