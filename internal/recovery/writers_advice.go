package recovery

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// writerIntervention returns the advice for a hold that names a second writer. If the conflict is ambiguous, both
// VMs may be healthy, so the advice stops neither.
func writerIntervention(hold haven.Hold, ambiguous bool) Intervention {
	advice := holds.StopWriter()
	if ambiguous {
		advice = holds.CompareDisks()
	}
	iv := Intervention{Host: hold.WriterHost, Advice: advice.For(hold.WriterHost, plain.ShellQuote(string(hold.Writer)))}
	if hold.Reason != haven.HoldDiskInUse {
		iv.Why = "Data is at risk because " + hold.Detail + "."
		return iv
	}
	iv.Down = true
	iv.Why = "It is not started because " + hold.Detail + "."
	if !ambiguous {
		iv.Advice.Text = fmt.Sprintf("It starts by itself once the other VM stops or detaches the disk. If that VM is the wrong one, run on %s", iv.Host)
	}
	return iv
}

// ambiguous reports whether the two VMs may only seem to have one disk.
func (c diskConflict) ambiguous() bool { return fileid.Ambiguous(c.first.Disk.ID, c.second.Disk.ID) }

// ambiguousHold reports whether a VM's hold names a second writer only because of identities that two different
// files can have.
func (sc *stepContext) ambiguousHold(s *ledger.State, vm *ledger.VM, hold haven.Hold) bool {
	var disks []haven.WritableDisk
	if vm.ID != hold.Writer {
		disks = sc.disksOf(s, vm.ID, vm.Owner)
	} else { // The VM is itself the second writer, and the first one has a hold that names it.
		for _, first := range s.VMs {
			if first.Hold.Writer == vm.ID && first.ID != vm.ID {
				disks = append(disks, sc.disksOf(s, first.ID, first.Owner)...)
			}
		}
	}
	ambiguous := false
	for _, theirs := range sc.disksOf(s, hold.Writer, hold.WriterHost) {
		for _, ours := range disks {
			switch {
			case fileid.Ambiguous(ours.ID, theirs.ID):
				ambiguous = true
			case fileid.Same(ours.ID, theirs.ID):
				return false
			}
		}
	}
	return ambiguous
}

// disksOf returns a VM's writable disks, from its host's report, the ledger and the claim of a start.
func (sc *stepContext) disksOf(s *ledger.State, id haven.VMID, host haven.HostID) []haven.WritableDisk {
	disks := slices.Clone(s.ClaimOn(id).Writes)
	if vm := s.VMs[id]; vm != nil {
		disks = append(disks, vm.Facts.Needs.Writes...)
	}
	for _, w := range sc.lastInventory(host).Writers {
		if w.VM == id {
			disks = append(disks, w.Disk)
		}
	}
	return disks
}
