package recovery

import (
	"maps"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
)

// GuestRecord returns what a host needs to know about one of its active VMs in order to evaluate the guest. The ledger
// need not have the VM.
func GuestRecord(s *ledger.State, id haven.VMID, asker HostBoot, in *Input, cfg *Config) gueststatus.Record {
	vm := s.RecordOf(id)
	if vm == nil {
		vm = &ledger.VM{ID: id}
	}
	r := gueststatus.Record{Exempt: networkPolicy(s, vm, cfg) == haven.NetworkLostIgnore}
	if !vm.Runs() || vm.Owner != asker.Host || vm.OwnerBoot != asker.Boot {
		return r
	}
	r.Epoch = vm.Epoch
	r.Baseline = vm.Baseline
	r.NetworkDown = len(LostNetworks(s, vm, in, cfg)) > 0
	if v := vm.CurrentVerification(); v != nil {
		r.Move = v.Move
		if v.Booting {
			r.Move = gueststatus.Restarted
		}
		r.Outcome = gueststatus.Outcome{Result: v.Result, Detail: v.Detail, Path: v.Path}
	}
	return r
}

// restartedSenderWait is how long after its restart a VM may not have resumed its work as another guest's client.
const restartedSenderWait = 5 * time.Minute

// AbsentSenders returns the MAC addresses of the cluster's VMs from which other guests can expect no traffic now,
// because they are down or paused, do not work, or have just restarted.
func AbsentSenders(s *ledger.State, in *Input) map[string]bool {
	absent := map[string]bool{}
	// A copy of a definition has the same addresses, so one VM that can send is enough.
	note := func(mac string, isAbsent bool) {
		others, known := absent[mac]
		absent[mac] = isAbsent && (others || !known)
	}
	listed := map[haven.VMID]bool{}
	for host, view := range in.Hosts {
		for _, info := range view.LastInventory().VMs {
			vm := s.VMs[info.ID]
			if vm != nil && vm.Owner != host {
				continue
			}
			listed[info.ID] = true
			isAbsent := !mayExecute(info, vm) || cannotSendFrom(s, host, info.ID, in) || (vm != nil && isUnavailable(vm, in))
			for mac := range strings.FieldsSeq(info.MACs) {
				note(mac, isAbsent)
			}
		}
	}
	for id, vm := range s.VMs {
		if listed[id] {
			continue
		}
		isAbsent := isUnavailable(vm, in) || cannotSendFrom(s, vm.Owner, id, in)
		for _, mac := range vm.Baseline.MACs {
			note(mac, isAbsent)
		}
	}
	maps.DeleteFunc(absent, func(_ string, isAbsent bool) bool { return !isAbsent })
	return absent
}

// mayExecute reports whether a VM that a host lists may be executing. vm is the ledger's record, or nil.
func mayExecute(info haven.VMInfo, vm *ledger.VM) bool {
	switch info.StateClass() {
	case haven.ClassRuns, haven.ClassMoving, haven.ClassUnknown:
		return true
	case haven.ClassMoved: // The ledger is about to learn of its new host.
		return vm != nil
	default:
		return false
	}
}

// cannotSendFrom reports whether a host may have failed, or says that a guest does not work.
func cannotSendFrom(s *ledger.State, host haven.HostID, id haven.VMID, in *Input) bool {
	view := in.Hosts[host]
	if !view.Connected {
		h := s.Hosts[host]
		return h != nil && h.Incident != ""
	}
	report, _ := view.GuestReport(id)
	// Of two guests that have stayed in place and lost each other, either may be the one that is cut off.
	return report.Status.State == gueststatus.NotWorking && report.Status.Reason != gueststatus.CutOff
}

// isUnavailable reports whether a VM of the ledger is down, has lost a network, or has not recovered from its move.
func isUnavailable(vm *ledger.VM, in *Input) bool {
	v := vm.CurrentVerification()
	switch {
	case !vm.Runs(), len(in.Networks.Down(vm.Facts.Needs.GuestNetworks(), vm.Owner)) > 0:
		return true
	case v == nil:
		return false
	case v.Result == gueststatus.ResultCutOff, v.Result == gueststatus.ResultFails:
		return true
	}
	return v.Move == gueststatus.Restarted && (v.Result == "" || in.Now.Sub(v.BegunAt) < restartedSenderWait)
}
