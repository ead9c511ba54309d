package recovery

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// GuestStatus says whether the guest of a VM on a host works. The ledger need not have the VM.
//
// The master's own evidence comes before the host's report, because it names a cause of what the host sees.
func GuestStatus(s *ledger.State, id haven.VMID, host haven.HostID, in *Input, cfg *Config) gueststatus.Status {
	vm, view := s.VMs[id], in.Hosts[host]
	switch {
	case vm != nil && vm.Owner == host && keepsCrashing(s, vm, in):
		return notWorking(gueststatus.Crashes, crashDetail(vm))
	case !view.Connected:
		return gueststatus.Status{Detail: "its host does not report"}
	case vm != nil && !vm.Unprotected && (vm.Owner != host || vm.Phase != ledger.PhaseOwned):
		return gueststatus.Status{Detail: "it is not recorded as running on this host"} // A stale copy is meant to fail.
	}
	if problem := storageProblem(s, id, host, &view); problem != "" {
		return notWorking(gueststatus.StorageDown, problem)
	}
	if vm != nil && vm.Owner == host {
		if lost := LostNetworks(s, vm, in, cfg); len(lost) > 0 {
			return notWorking(gueststatus.NetworkDown, NetworkProblems(in.Networks, lost, host))
		}
	}
	if slices.Contains(view.HungGuests, id) {
		return notWorking(gueststatus.GuestHung, hungGuestDetail)
	}
	if networkPolicy(s, cmp.Or(s.RecordOf(id), &ledger.VM{ID: id}), cfg) == haven.NetworkLostIgnore {
		return gueststatus.Status{Detail: "its network_lost policy is ignore"}
	}
	report, found := view.GuestReport(id)
	if !found {
		return gueststatus.Status{Detail: "its host does not watch it"}
	}
	return report.Status
}

// hungGuestDetail describes a guest that fails the health check of its policy.
const hungGuestDetail = "its guest agent does not answer, and it has no disk or network activity"

func notWorking(reason gueststatus.Reason, detail string) gueststatus.Status {
	return gueststatus.Status{State: gueststatus.NotWorking, Reason: reason, Detail: detail}
}

func keepsCrashing(s *ledger.State, vm *ledger.VM, in *Input) bool {
	return vm.InCrashLoop(in.Now) && !KeptOff(s, vm) && !s.OptedOut(vm.ID)
}

// crashDetail says how a VM in a crash loop has last ended.
func crashDetail(vm *ledger.VM) string {
	for _, a := range slices.Backward(vm.Attempts) {
		if !a.StoppedUnexpectedly {
			continue
		}
		if strings.HasSuffix(a.Detail, causePanic) { // The ledger has the cause only as text.
			return "it starts, and then its guest panics"
		}
		break
	}
	return "it starts, and then crashes"
}

// storageProblem returns why a VM's disks do not work on a host, or "". A failed storage test comes first, because it
// names the cause.
func storageProblem(s *ledger.State, id haven.VMID, host haven.HostID, view *HostView) string {
	if vm := s.VMs[id]; vm != nil && !vm.Unprotected {
		if fault, _ := view.StorageFaults.Of(vm); fault.Met == haven.No {
			return fault.Problem
		}
	}
	var faults []haven.DiskFault
	for _, f := range view.DiskFaults {
		if f.VM == id {
			faults = append(faults, f)
		}
	}
	if failing := failingOn(s, host, view, faults); len(failing) > 0 {
		return failing[0].Problem
	}
	return ""
}

// Guest is the status of one VM's guest, with Haven's response to it.
type Guest struct {
	gueststatus.Status
	VM   haven.VMID
	Name string
	Host haven.HostID
	// Response says what Haven does, as a sentence without its full stop. NeedsOperator is set if that will not repair
	// the guest. Both are set only for a guest that does not work.
	Response      string
	NeedsOperator bool
}

// GuestOf returns the Guest of a VM on a host.
func GuestOf(s *ledger.State, id haven.VMID, name string, host haven.HostID, in *Input, cfg *Config) Guest {
	g := Guest{Status: GuestStatus(s, id, host, in, cfg), VM: id, Name: cmp.Or(name, s.VMName(id), string(id)), Host: host}
	if g.State == gueststatus.NotWorking {
		g.Response, g.NeedsOperator = guestResponse(s, s.VMs[id], g.Reason, in, cfg)
	}
	return g
}

// guestResponse says what Haven does about a guest that does not work. vm is nil if the ledger does not have the VM.
func guestResponse(s *ledger.State, vm *ledger.VM, reason gueststatus.Reason, in *Input, cfg *Config) (response string, needsOperator bool) {
	const none = "Haven does not stop, reset or move it because of this"
	if vm == nil {
		return none, true
	}
	switch reason {
	case gueststatus.CutOff, gueststatus.Detached:
		return CutOffResponse(s, vm, in, cfg)
	case gueststatus.NetworkDown:
		_, response = NetworkStatus(s, vm, in, cfg)
		return response, vm.OpenMigration() == nil
	case gueststatus.Crashes:
		if vm.GaveUp != nil {
			return "Haven has stopped restarting it", true
		}
		return "Haven restarts it with growing pauses, and then gives up", true
	case gueststatus.GuestHung:
		if remediationFor(s, vm, haven.HoldGuestHung) != "" && vm.Hold.Reason != haven.HoldNeedsOperator {
			return "Haven applies its heartbeat policy", false
		}
	case gueststatus.QEMUHangs, gueststatus.Resets, gueststatus.SendsNone, gueststatus.StorageDown:
	}
	return none, true
}

// HasGuestStatus reports whether a VM in a state has a guest status to show. That needs a guest that runs, with two
// exceptions: a crash loop lasts between the crashes, and libvirt may not know the state of a VM whose QEMU hangs.
func HasGuestStatus(state haven.VMState, status gueststatus.Status) bool {
	if state == haven.VMRunning || state == haven.VMMigrating || state == haven.VMStopping {
		return true
	}
	return status.Reason == gueststatus.Crashes || (state == haven.VMUnknown && status.State == gueststatus.NotWorking)
}

// Guests returns the guests of all VMs, protected or not, that have a status. Their order is not defined.
func Guests(s *ledger.State, in *Input, cfg *Config) iter.Seq[Guest] {
	return func(yield func(Guest) bool) {
		for _, vm := range s.VMs {
			if keepsCrashing(s, vm, in) && !yield(GuestOf(s, vm.ID, vm.Name, vm.Owner, in, cfg)) {
				return
			}
		}
		for host, view := range in.Hosts {
			for _, info := range slices.Concat(view.CurrentInventory().VMs, unlistedGuests(&view)) {
				if !info.State.Present() {
					continue
				}
				g := GuestOf(s, info.ID, info.Name, host, in, cfg)
				if g.Reason != gueststatus.Crashes && HasGuestStatus(info.State, g.Status) && !yield(g) {
					return
				}
			}
		}
	}
}

// unlistedGuests returns the VMs whose guests a host reports as not working while its libvirt does not list them.
func unlistedGuests(view *HostView) (vms []haven.VMInfo) {
	inv := view.CurrentInventory()
	if inv.Complete || !view.Connected {
		return nil
	}
	for _, report := range view.Guests {
		if report.Status.State != gueststatus.NotWorking {
			continue
		}
		if _, listed := inv.Find(report.VM); !listed {
			vms = append(vms, haven.VMInfo{ID: report.VM, State: haven.VMUnknown})
		}
	}
	return vms
}

// FailingGuests returns the guests that do not work, sorted by name.
func FailingGuests(s *ledger.State, in *Input, cfg *Config) (all []Guest) {
	for g := range Guests(s, in, cfg) {
		if g.State == gueststatus.NotWorking {
			all = append(all, g)
		}
	}
	slices.SortFunc(all, func(a, b Guest) int {
		return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM), cmp.Compare(a.Host, b.Host))
	})
	return all
}
