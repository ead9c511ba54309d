package views

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// VMFilter selects entries of the list of VMs. The zero value selects all.
type VMFilter struct {
	Host haven.HostID
	// Name is a VM's name, its UUID, or libvirt's name for a cloud manager's guest.
	Name string
	// Page, if set, gets the UUIDs of the entries that match, in order, and returns the range to keep.
	Page func(keys []string) (from, to int)
}

// vmSource says what an entry of the list of VMs is built from. Entries with one name are in this order.
type vmSource int

const (
	fromLedger   vmSource = iota // a protected or tracked VM
	fromReport                   // a VM that only its host lists
	fromRecord                   // a recorded VM that its host does not report
	fromTakeover                 // a cloud manager's guest whose host is dead
)

// vmEntry identifies an entry of the list of VMs. It is much cheaper than the view, which is built only for the
// entries that were asked for. It is valid only while the ledger is locked.
type vmEntry struct {
	client.VMName
	domain string // libvirt's name, if Name is a cloud manager's
	source vmSource

	record *ledger.VM           // with fromLedger and fromRecord
	report *evidence.HostReport // with fromReport and fromRecord; nil if the host has not reported
	info   *haven.VMInfo        // with fromReport
	guest  *client.VM           // with fromTakeover
}

func nameOfRecord(vm *ledger.VM) client.VMName {
	return client.VMName{VM: vm.ID, Name: vm.Name, Owner: vm.Owner}
}

// VMs returns the views of all VMs, protected or not, sorted by name.
func (vw *Views) VMs() []client.VM { return vw.SelectVMs(VMFilter{}) }

// SelectVMs returns the part of VMs that a filter selects.
func (vw *Views) SelectVMs(f VMFilter) (out []client.VM) {
	stale := !vw.d.Consensus.IsMaster()
	assessed, cfg := vw.d.Master.CurrentTerm().Assessed(), vw.d.Master.RecoveryConfig()
	guests := vw.d.Platform.Listing()
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		entries := vw.selectEntries(s, guests, f)
		out = make([]client.VM, len(entries))
		for i, e := range entries {
			switch {
			case e.source == fromLedger && !e.record.Unprotected:
				out[i] = vw.protectedVMView(s, e.record, assessed, &cfg)
			case e.source == fromLedger:
				out[i] = vw.trackedVMView(s, e.record)
			case e.source == fromReport:
				out[i] = vw.reportedVMView(s, e.Owner, e.report, *e.info)
				guests.Describe(&out[i])
			case e.source == fromRecord:
				out[i] = vw.unreportedVMView(s, e.record, e.report)
			default:
				out[i] = *e.guest
			}
		}
		addDiskFaults(out, vw.FailingVMs(s))
		addGuests(out, s, vw.guestInput(), &cfg)
		for i := range out {
			v := &out[i]
			v.HoldText = holdText(s, v.Hold)
			v.Starting = !stale && vw.isStarting(s, v)
			v.Stale = stale
		}
	})
	return out
}

// VMNames is like SelectVMs, but returns only what identifies each entry.
func (vw *Views) VMNames(f VMFilter) (out []client.VMName) {
	guests := vw.d.Platform.Listing()
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		entries := vw.selectEntries(s, guests, f)
		out = make([]client.VMName, len(entries))
		for i, e := range entries {
			out[i] = e.VMName
		}
	})
	return out
}

// selectEntries returns the entries that a filter selects, in the order of the list.
func (vw *Views) selectEntries(s *ledger.State, guests platform.Listing, f VMFilter) (entries []vmEntry) {
	id, notID := haven.ParseVMID(f.Name)
	if f.Name == "" && f.Host == "" {
		entries = make([]vmEntry, 0, len(s.VMs)+len(s.Recorded))
	}
	vw.eachEntry(s, guests, func(e vmEntry) {
		hasID := notID == nil && e.VM == id
		hasName := f.Name == "" || e.Name == f.Name || e.domain == f.Name || hasID
		if hasName && (f.Host == "" || e.Owner == f.Host) {
			entries = append(entries, e)
		}
	})
	slices.SortFunc(entries, func(a, b vmEntry) int {
		if a.Name != b.Name {
			return natural.Compare(a.Name, b.Name)
		}
		return cmp.Or(cmp.Compare(a.source, b.source), cmp.Compare(a.VM, b.VM), cmp.Compare(a.Owner, b.Owner))
	})
	if f.Page == nil {
		return entries
	}
	keys := make([]string, len(entries))
	for i := range entries {
		keys[i] = string(entries[i].VM)
	}
	from, to := f.Page(keys)
	return entries[from:to]
}

// eachEntry visits every entry of the list of VMs, in no particular order.
func (vw *Views) eachEntry(s *ledger.State, guests platform.Listing, visit func(vmEntry)) {
	for _, vm := range s.VMs {
		visit(vmEntry{VMName: nameOfRecord(vm), source: fromLedger, record: vm})
	}
	for _, h := range s.Hosts {
		takenOver, manager := guests.TakenOver(s, h)
		for i := range takenOver {
			v := &takenOver[i]
			name := client.VMName{VM: v.VM, Name: v.Name, Owner: v.Owner}
			visit(vmEntry{VMName: name, domain: v.Domain, source: fromTakeover, guest: v})
		}
		vw.eachReported(s, h, func(rep *evidence.HostReport, info *haven.VMInfo) {
			if manager != "" && info.Manager == manager {
				return
			}
			name, domain := guests.Names(h.ID, info)
			entry := client.VMName{VM: info.ID, Name: name, Owner: h.ID}
			visit(vmEntry{VMName: entry, domain: domain, source: fromReport, report: rep, info: info})
		})
	}
	for _, vm := range s.Recorded {
		rep := vw.d.Evidence.ReportOf(vm.Owner)
		hasListed := rep != nil && (rep.LastListed != nil || !libvirtIsBusy(rep))
		if hasListed && !s.Hosts[vm.Owner].ConfirmedOff() && !hasLostDefinition(s, vm, rep.LastInventory) {
			continue // The report has the VM, unless its user has just undefined it.
		}
		visit(vmEntry{VMName: nameOfRecord(vm), source: fromRecord, record: vm, report: rep})
	}
}

// eachReported visits the VMs that a host reports and that are not in the ledger.
func (vw *Views) eachReported(s *ledger.State, h *ledger.Host, visit func(*evidence.HostReport, *haven.VMInfo)) {
	rep := vw.d.Evidence.ReportOf(h.ID)
	if rep == nil {
		return
	}
	listed, busy := rep.LastInventory.VMs, libvirtIsBusy(rep)
	if busy {
		listed = rep.LastListed
	}
	for i := range listed {
		info := &listed[i]
		if s.VMs[info.ID] != nil || (busy && info.Manager != "") {
			continue
		}
		if s.Recorded[info.ID] != nil && h.ConfirmedOff() { // The ledger knows better.
			continue
		}
		visit(rep, info)
	}
}

// libvirtIsBusy reports whether a host's libvirt lists nothing, as while a hook runs. Its VMs still exist.
func libvirtIsBusy(rep *evidence.HostReport) bool {
	return !rep.LastInventory.Complete && len(rep.LastInventory.VMs) == 0
}

// hasLostDefinition reports whether a recorded VM is missing from its host's inventory, and no user has undefined it.
func hasLostDefinition(s *ledger.State, vm *ledger.VM, inv haven.Inventory) bool {
	if !s.OwnerLost(vm) || !inv.Complete {
		return false
	}
	_, listed := inv.Find(vm.ID)
	return !listed
}
