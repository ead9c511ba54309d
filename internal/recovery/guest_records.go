package recovery

import (
	"maps"
	"slices"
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

// restartedSenderWait is how long after its restart a VM is taken to be booting, if its host cannot tell.
const restartedSenderWait = 5 * time.Minute

// AbsentSenders returns the MAC addresses of the cluster's VMs from which other guests can expect no traffic now.
func AbsentSenders(s *ledger.State, in *Input) map[string]gueststatus.Absence {
	absent := map[string]gueststatus.Absence{}
	// A copy of a definition has the same addresses, so the VM that is closest to sending counts.
	note := func(mac string, why gueststatus.Absence) {
		others, known := absent[mac]
		if !known || others == gueststatus.Gone || why == "" {
			absent[mac] = why
		}
	}
	listed := map[haven.VMID]bool{}
	for host, view := range in.Hosts {
		for _, info := range view.LastInventory().VMs {
			vm := s.VMs[info.ID]
			if vm != nil && vm.Owner != host {
				continue
			}
			listed[info.ID] = true
			why := absenceOf(s, vm, in)
			if why == "" && (!mayExecute(info, vm) || cannotSendFrom(s, host, info.ID, in)) {
				why = gueststatus.Gone
			}
			for mac := range strings.FieldsSeq(info.MACs) {
				note(mac, why)
			}
		}
	}
	for id, vm := range s.VMs {
		if listed[id] {
			continue
		}
		for _, mac := range vm.Baseline.MACs {
			note(mac, absenceOf(s, vm, in))
		}
	}
	maps.DeleteFunc(absent, func(_ string, why gueststatus.Absence) bool { return why == "" })
	return absent
}

// absenceOf returns why a VM of the ledger cannot send. It is empty if the VM can, or if vm is nil.
func absenceOf(s *ledger.State, vm *ledger.VM, in *Input) gueststatus.Absence {
	switch {
	case vm == nil:
		return ""
	case isReturning(s, vm, in):
		return gueststatus.Returning
	case isUnavailable(vm, in), cannotSendFrom(s, vm.Owner, vm.ID, in):
		return gueststatus.Gone
	}
	return ""
}

// isReturning reports whether a VM is waiting for its restart, is still booting after it, or is about to be migrated
// because it is cut off.
func isReturning(s *ledger.State, vm *ledger.VM, in *Input) bool {
	v := vm.CurrentVerification()
	switch {
	case vm.Desired != ledger.DesiredRunning, s.WaitsForStartRequest(vm):
		return false
	case !vm.Runs(), mayBeDown(s, vm.Owner, in):
		return true
	case v == nil, v.Result == gueststatus.ResultFails:
		return false
	case v.Result == gueststatus.ResultCutOff:
		return v.Earlier == nil
	case v.Move != gueststatus.Restarted && !v.Booting:
		return false
	}
	report, _ := in.Hosts[vm.Owner].GuestReport(vm.ID)
	sinceMove := in.Now.Sub(v.BegunAt)
	booted := report.Booted && report.Epoch == vm.Epoch && sinceMove >= gueststatus.BootTime
	return !booted && (v.Open() || sinceMove < restartedSenderWait)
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

// mayBeDown reports whether a host is not connected to the master, and may have failed or shut down.
func mayBeDown(s *ledger.State, host haven.HostID, in *Input) bool {
	h, view := s.Hosts[host], in.Hosts[host]
	if h == nil || view.Connected {
		return false
	}
	// A new master may have no report of a healthy host yet, and a stopped agent leaves its VMs running.
	runsItsVMs := slices.Contains([]haven.Verdict{"", haven.VerdictHealthy, haven.VerdictStopped}, view.Verdict)
	return h.Incident != "" || !runsItsVMs
}

// cannotSendFrom reports whether a host may be down, or says that a guest does not work.
func cannotSendFrom(s *ledger.State, host haven.HostID, id haven.VMID, in *Input) bool {
	report, _ := in.Hosts[host].GuestReport(id)
	// Of two guests that have stayed in place and lost each other, either may be the one that is cut off.
	isFaulty := report.Status.State == gueststatus.NotWorking && report.Status.Reason != gueststatus.CutOff
	return isFaulty || mayBeDown(s, host, in)
}

// isUnavailable reports whether a VM of the ledger is down, has lost a network, or has not worked since its move.
// One that is still cut off after its one migration is available, because the fault may be with its peer.
func isUnavailable(vm *ledger.VM, in *Input) bool {
	lostNetworks := in.Networks.Down(vm.Facts.Needs.GuestNetworks(), vm.Owner)
	v := vm.CurrentVerification()
	return !vm.Runs() || len(lostNetworks) > 0 || (v != nil && v.Result == gueststatus.ResultFails)
}
