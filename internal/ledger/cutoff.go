package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

const (
	// maxMarks limits the marks of one host, and maxMarksOfPath those about one path.
	maxMarks       = 256
	maxMarksOfPath = 8
	// maxCutOffHosts limits [VM.CutOffOn].
	maxCutOffHosts = 16
)

// CutOff records that a guest's usual traffic on one path does not reach it. It is replaced, never modified.
type CutOff struct {
	Epoch haven.Epoch      `json:"epoch"`
	Host  haven.HostID     `json:"host"`
	Path  gueststatus.Path `json:"path"`
	Since time.Time        `json:"since"`
	// LinkDown is set if the host's own check has found that network down meanwhile. The host then needs no mark,
	// because the same check will show the repair.
	LinkDown bool `json:"link_down,omitempty"`
}

// CurrentCutOff returns how a running VM's guest is cut off now, or nil.
func (vm *VM) CurrentCutOff() *CutOff {
	if vm.CutOff != nil && vm.CutOff.Epoch == vm.Epoch && vm.Runs() {
		return vm.CutOff
	}
	return nil
}

// setCutOff begins, updates or ends the record that a guest is cut off.
func (vm *VM) setCutOff(c RecordGuest) {
	if c.CutOff == (gueststatus.Path{}) {
		vm.CutOff = nil
		return
	}
	next := CutOff{Epoch: vm.Epoch, Host: vm.Owner, Path: c.CutOff, Since: c.At, LinkDown: c.LinkDown}
	if last := vm.CurrentCutOff(); last != nil {
		next.Since = last.Since
		next.LinkDown = next.LinkDown || last.LinkDown
	}
	vm.CutOff = &next
}

// CutOffMark records that a guest has left a host on which it was cut off. It makes the host the last choice for that
// network.
type CutOffMark struct {
	Path   gueststatus.Path `json:"path"`
	VM     haven.VMID       `json:"vm"`
	VMName string           `json:"vm_name"`
	// Since is when the guest was found to be cut off. Earlier traffic says nothing about a repair.
	Since time.Time `json:"since"`
}

// ClearCutOffMarks ends a host's marks about one path, because traffic reaches a guest there, or no VM uses that network.
type ClearCutOffMarks struct {
	Host haven.HostID     `json:"host"`
	Path gueststatus.Path `json:"path"`
}

func (ClearCutOffMarks) kind() string { return "clear-cut-off-marks" }
func (ClearCutOffMarks) since() int   { return GuestStatusLevel }

func (c ClearCutOffMarks) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil {
		return notRegistered(c.Host)
	}
	h.CutOffMarks = withoutMatches(h.CutOffMarks, func(m CutOffMark) bool { return m.Path == c.Path })
	return nil
}

// blame marks the host that a guest is leaving while it is cut off.
func (s *State) blame(vm *VM, cut *CutOff, at time.Time) {
	h := s.Hosts[cut.Host]
	if h == nil || cut.LinkDown {
		return
	}
	vm.CutOffOn = keepLast(append(slices.Clone(vm.CutOffOn), Departure{Host: h.ID, At: at}), maxCutOffHosts)
	marks := withoutMatches(h.CutOffMarks, func(m CutOffMark) bool { return m.VM == vm.ID && m.Path == cut.Path })
	ofPath := withoutMatches(marks, func(m CutOffMark) bool { return m.Path != cut.Path })
	if len(ofPath) >= maxMarksOfPath { // The newest mark has the time that counts.
		marks = withoutMatches(marks, func(m CutOffMark) bool { return m.VM == ofPath[len(ofPath)-1].VM && m.Path == cut.Path })
	}
	mark := CutOffMark{Path: cut.Path, VM: vm.ID, VMName: vm.Name, Since: cut.Since}
	h.CutOffMarks = keepLast(append(marks, mark), maxMarks)
}

// withdrawBlame undoes blame if a guest is just as cut off after its move. Marks that other guests have left stay.
func (s *State) withdrawBlame(vm *VM, v *Verification) {
	earlier := v.Earlier
	if earlier == nil || earlier.Path.Network != v.Path.Network {
		return
	}
	vm.forgetCutOffOn(earlier.Host)
	if h := s.Hosts[earlier.Host]; h != nil {
		h.CutOffMarks = withoutMatches(h.CutOffMarks, func(m CutOffMark) bool { return m.VM == vm.ID && m.Path == earlier.Path })
	}
}

// forgetCutOffsOn lets all VMs use a host again, which is repaired or removed.
func (s *State) forgetCutOffsOn(host haven.HostID) {
	for _, vm := range s.VMs {
		vm.forgetCutOffOn(host)
	}
}

func (vm *VM) wasCutOffOn(host haven.HostID) bool {
	return slices.ContainsFunc(vm.CutOffOn, func(d Departure) bool { return d.Host == host })
}

func (vm *VM) forgetCutOffOn(host haven.HostID) {
	vm.CutOffOn = withoutMatches(vm.CutOffOn, func(d Departure) bool { return d.Host == host })
}

// endNeedlessReturn keeps a VM that has just arrived from returning to its own host, or to one that has cut it off.
func (s *State) endNeedlessReturn(vm *VM) {
	if s.Level < GuestStatusLevel || vm.ReturnTo == nil {
		return
	}
	if vm.ReturnTo.Host == vm.Owner || vm.wasCutOffOn(vm.ReturnTo.Host) {
		vm.ReturnTo = nil
	}
}

// withoutMatches returns a copy of a list without the items that match, or nil if none is left.
func withoutMatches[T any](list []T, matches func(T) bool) (left []T) {
	for _, item := range list {
		if !matches(item) {
			left = append(left, item)
		}
	}
	return left
}

// AwaitedGuests returns the VMs for which a host in maintenance must stay up although they are not on it, sorted by
// name. Each has left it and is being verified or is cut off, or is migrating to it.
//
// Invariant: the host is not reported as empty while there are any. A VM that has ceased to be one becomes one again
// only by way of the host itself. So no VM returns to a host that has been reported as empty (P12).
func (s *State) AwaitedGuests(h *Host) (all []*VM) {
	for _, vm := range s.VMs {
		if vm.awaitedBy(h) || vm.migratesTo(h) {
			all = append(all, vm)
		}
	}
	slices.SortFunc(all, func(a, b *VM) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return all
}

func (vm *VM) awaitedBy(h *Host) bool {
	v := vm.CurrentVerification()
	return v != nil && vm.Runs() && slices.Contains(v.AwaitedBy, HostBoot{Host: h.ID, Boot: h.Boot})
}

func (vm *VM) migratesTo(h *Host) bool {
	m := vm.OpenMigration()
	return m != nil && vm.Runs() && m.To == h.ID && m.ToBoot == h.Boot
}

// MayReturnTo reports whether a guest that is cut off may migrate back to the host that is being emptied, although
// that is in maintenance. h may be nil.
func (s *State) MayReturnTo(vm *VM, h *Host) bool {
	switch {
	case h == nil || s.MaintenanceOf(h, vm) != MaintenanceMigrate:
		return false
	case h.Removal != nil: // It gives up its vote and its watchdog as soon as it has no VMs.
		return false
	case h.Maintenance.PlannedWorkID != "" && !s.RollDrains(h): // The roll's program or reboot may have begun.
		return false
	}
	return vm.CurrentCutOff() != nil && vm.awaitedBy(h)
}

// RollDrains reports whether a roll is emptying a host, and has begun no program or reboot there.
func (s *State) RollDrains(h *Host) bool {
	r := s.Rollout
	return r.OwnsMaintenanceOf(h) && r.Host == h.ID && r.Step == RollDrain
}
