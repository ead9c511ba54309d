package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// writerTracker finds VMs with different UUIDs that write to one disk. It compares a disk with
// others only when a host first reports it, and while it is in conflict.
type writerTracker struct {
	*stepContext

	reported  diskid.Index[haven.HostID]
	contested []*diskid.Writer // the writers that had a conflict when they were first reported, and still have one
	alarms    map[[2]haven.VMID]conflictAlarm
	conflicts map[haven.VMID][]diskConflict // of the current step
	unlisted  map[haven.VMID]time.Time      // since when no report has shown the conflict of a held VM
}

// diskConflict is two VMs that write to one disk. second is more likely the wrong one.
type diskConflict struct{ first, second *diskid.Writer }

// conflictAlarm records since when both VMs of a conflict are known to run.
type conflictAlarm struct {
	since  time.Time
	raised bool
}

func (c diskConflict) key() [2]haven.VMID {
	return [2]haven.VMID{min(c.first.VM, c.second.VM), max(c.first.VM, c.second.VM)}
}

// step finds the conflicts in the hosts' reports, and raises an alarm for each that lasts.
func (wt *writerTracker) step(s *ledger.State) {
	wt.reported.Prune(func(id haven.HostID) bool { return s.Hosts[id] == nil })
	for _, id := range wt.hostIDs {
		wt.contested = append(wt.contested, wt.reported.Set(id, id, wt.lastInventory(id).Writers, wt.now)...)
	}
	wt.conflicts = map[haven.VMID][]diskConflict{}
	alarms := map[[2]haven.VMID]conflictAlarm{}
	var contested []*diskid.Writer
	for _, w := range wt.contested {
		others := wt.reported.Conflicts(w)
		if len(others) == 0 || !wt.reported.Has(w.Host, w) {
			continue
		}
		contested = append(contested, w)
		// One conflict for each writer is enough, also when a hundred clones have one disk.
		i := slices.IndexFunc(others, func(o *diskid.Writer) bool { return wt.writes(s, o) == haven.Yes })
		if i < 0 {
			i = slices.IndexFunc(others, func(o *diskid.Writer) bool { return wt.writes(s, o) != haven.No })
		}
		if i < 0 || wt.writes(s, w) == haven.No {
			continue
		}
		c := orderConflict(s, others[i], w)
		if _, seen := alarms[c.key()]; !seen {
			alarms[c.key()] = wt.alarm(s, c)
			if alarms[c.key()].raised {
				wt.reportUnrecorded(s, c, alarms[c.key()].since)
			}
			for _, id := range c.key() {
				wt.conflicts[id] = append(wt.conflicts[id], c)
			}
		}
	}
	wt.contested, wt.alarms = contested, alarms
	maps.DeleteFunc(wt.unlisted, func(id haven.VMID, _ time.Time) bool {
		return s.VMs[id] == nil || s.VMs[id].Hold.Reason != haven.HoldRunsTwice || len(wt.conflicts[id]) > 0
	})
}

// orderConflict returns the conflict between two writers, with the one that is more likely wrong as second. That
// is the VM that a hold already names as the writer, or else an unprotected VM, or else the VM that was reported
// later.
func orderConflict(s *ledger.State, a, b *diskid.Writer) diskConflict {
	suspicion := func(w *diskid.Writer) int {
		switch vm := s.VMs[w.VM]; {
		case vm == nil:
			return 1
		case vm.Hold.Writer == w.VM:
			return 2
		}
		return 0
	}
	if cmp.Or(cmp.Compare(suspicion(a), suspicion(b)), a.Since.Compare(b.Since), cmp.Compare(a.VM, b.VM)) > 0 {
		a, b = b, a
	}
	return diskConflict{a, b}
}

// writes reports whether a VM that a host has reported as a writer can still write.
func (wt *writerTracker) writes(s *ledger.State, w *diskid.Writer) haven.Tri {
	h := s.Hosts[w.Host]
	if h == nil || h.HasStaleCopy(w.VM) {
		return haven.No
	}
	k := wt.known(h)
	switch {
	case slices.ContainsFunc(k.RejectedVMs(), func(info haven.VMInfo) bool { return info.ID == w.VM && canWrite(info) }):
		return haven.Yes
	case k.LastInventory().Boot != h.Boot:
		return haven.No
	case h.HasProof() && h.Proof.Kind == haven.ProofLease && !fileid.OnNFS(w.Disk.ID): // The lease stops only NFS.
		return haven.Unknown
	case h.ConfirmedOff():
		return haven.No
	case k.Connected:
		return haven.Yes
	case k.HadVMSinceReport(w.VM).Is == haven.No:
		return haven.No
	case reportsByHeartbeat(k.Verdict) && k.HadVM(k.ListingBoot(), w.VM, time.Time{}).Is == haven.Yes:
		return haven.Yes
	}
	return haven.Unknown
}

// alarm raises the alarm for a conflict that has lasted longer than a report can be outdated. A
// disk that is handed from one VM to another shows on both for a moment.
func (wt *writerTracker) alarm(s *ledger.State, c diskConflict) conflictAlarm {
	a := wt.alarms[c.key()]
	vm := s.VMs[c.first.VM]
	recorded := vm != nil && vm.Hold.Reason == haven.HoldRunsTwice && vm.Hold.Writer == c.second.VM
	if a.raised || recorded {
		return conflictAlarm{since: cmp.Or(a.since, wt.now), raised: true}
	}
	if wt.writes(s, c.first) != haven.Yes || wt.writes(s, c.second) != haven.Yes {
		return conflictAlarm{}
	}
	a.since = cmp.Or(a.since, wt.now)
	if left := wt.cfg.AbsenceAge - wt.now.Sub(a.since); left > 0 {
		wt.wake(left)
		return a
	}
	hold := wt.holdFor(s, c)
	iv := writerIntervention(hold, c.ambiguous())
	wt.notice(Notice{
		Kind: "runs-twice", Alarm: true, VM: c.first.VM, Host: c.first.Host, DedupKey: string(c.second.VM),
		Text: hold.Detail, Advice: iv.Advice.String(),
	})
	return conflictAlarm{since: a.since, raised: true}
}

// reportUnrecorded adds a conflict to Output.Unrecorded if the ledger cannot record it as a hold on either VM, for
// example because neither is protected.
func (wt *writerTracker) reportUnrecorded(s *ledger.State, c diskConflict, since time.Time) {
	iv := writerIntervention(wt.holdFor(s, c), c.ambiguous())
	iv.Reason, iv.Since = haven.HoldRunsTwice, since
	for _, w := range []*diskid.Writer{c.first, c.second} {
		if vm := s.VMs[w.VM]; vm != nil && !vm.Unprotected {
			return
		}
		info, _ := wt.lastInventory(w.Host).Find(w.VM)
		iv.VMs = append(iv.VMs, &ledger.VM{ID: w.VM, Name: cmp.Or(info.Name, string(w.VM))})
	}
	wt.out.Unrecorded = append(wt.out.Unrecorded, iv)
}

func (wt *writerTracker) holdFor(s *ledger.State, c diskConflict) haven.Hold {
	return haven.Hold{
		Reason: haven.HoldRunsTwice, Since: wt.now, Writer: c.second.VM, WriterHost: c.second.Host,
		Detail: fmt.Sprintf("two VMs write to the disk %s: %s and %s", c.first.Disk.Name, wt.describe(s, c.first), wt.describe(s, c.second)),
	}
}

// describe names a writer with its UUID, because both VMs often have the same name.
func (wt *writerTracker) describe(s *ledger.State, w *diskid.Writer) string {
	info, _ := wt.lastInventory(w.Host).Find(w.VM)
	if vm := s.RecordOf(w.VM); vm != nil {
		info.Name = vm.Name
	}
	return fmt.Sprintf("%s on %s (UUID=%s)", cmp.Or(info.Name, s.Claims[w.VM].Name, "a VM"), w.Host, w.VM)
}

// sharesDisk puts a hold on a running VM while another VM writes to its disk, and clears the hold afterwards. It
// returns true if it set, kept or cleared the hold. Haven stops neither VM: it cannot know which is the right one.
func (wt *writerTracker) sharesDisk(s *ledger.State, vm *ledger.VM) bool {
	held := vm.Hold.Reason == haven.HoldRunsTwice && vm.Hold.Writer != ""
	if !held && len(wt.conflicts[vm.ID]) == 0 {
		return false
	}
	if vm.Phase == ledger.PhaseOwned && wt.lastInventory(vm.Owner).Has(vm.ID) != haven.No {
		for _, c := range wt.conflicts[vm.ID] {
			if !wt.alarms[c.key()].raised {
				continue
			}
			hold := wt.holdFor(s, c)
			if held {
				hold.Since = vm.Hold.Since
			}
			if !held || hold.Detail != vm.Hold.Detail {
				wt.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
			}
			return true
		}
		if held && (len(wt.conflicts[vm.ID]) > 0 || wt.awaitsReport(s, vm)) {
			return true
		}
	}
	if held {
		wt.holdVM(vm, haven.Hold{})
	}
	return held
}

// relistWithin is how long an agent that has just started may take to report its VMs' disks.
const relistWithin = 5 * time.Second

// awaitsReport reports whether the conflict of a held VM may only be missing from the reports,
// because the master or an agent has just started.
func (wt *writerTracker) awaitsReport(s *ledger.State, vm *ledger.VM) bool {
	if wt.lastInventory(vm.Hold.WriterHost).Has(vm.Hold.Writer) == haven.No {
		return false
	}
	unheard := func(id haven.HostID) bool {
		return s.Hosts[id] != nil && !s.Hosts[id].ConfirmedOff() && wt.lastInventory(id).Boot == ""
	}
	for _, other := range s.VMs {
		if other.Hold.Writer == vm.Hold.Writer && (unheard(other.Owner) || unheard(other.Hold.WriterHost)) {
			return true
		}
	}
	wt.unlisted[vm.ID] = cmp.Or(wt.unlisted[vm.ID], wt.now)
	return wt.now.Sub(wt.unlisted[vm.ID]) < relistWithin
}
