package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
)

// guestLAN is the path on which the clients of a world reach its guests.
var guestLAN = gueststatus.Path{Network: haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}, Family: gueststatus.IPv4}

// guestWorld is the guests' traffic, and what their hosts report about it.
type guestWorld struct {
	hasClient map[haven.VMID]bool
	// faults has "drops" for a host that cuts its guests off, or the name of the one guest that it cuts off. With
	// "blind" it reports no guests, with "undecided" no results, and with "hangs" that their QEMU does not answer.
	faults map[haven.HostID]string
	// epochs has when a host first saw each epoch of a VM in the ledger.
	epochs map[haven.OrderID]time.Time
}

// guestTraffic returns the world's guests. Its hosts report them from the first call on.
func (w *world) guestTraffic() *guestWorld {
	if w.guests == nil {
		w.guests = &guestWorld{hasClient: map[haven.VMID]bool{}, faults: map[haven.HostID]string{}, epochs: map[haven.OrderID]time.Time{}}
	}
	return w.guests
}

func (w *world) guestReports(h *host) (all []gueststatus.Report) {
	if w.guests == nil || w.guests.faults[h.id] == "blind" {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(h.vms)) {
		if state := h.vms[id].State; state == haven.VMRunning || state == haven.VMMigrating {
			all = append(all, w.guestReport(h, id))
		}
	}
	return all
}

// guestReport is a host's report. It learns of a new epoch with its next sample, and waits 30 s for traffic.
func (w *world) guestReport(h *host, id haven.VMID) gueststatus.Report {
	report, fault := gueststatus.Report{VM: id}, w.guests.faults[h.id]
	dropped := fault == "drops" || fault == w.names[id]
	reached := w.guests.hasClient[id] && !dropped && fault != "hangs"
	if reached {
		report.Status.State, report.Reached = gueststatus.Working, []gueststatus.Path{guestLAN}
	}
	vm := w.state.RecordOf(id)
	if vm == nil || !vm.Runs() || vm.Owner != h.id {
		return report
	}
	key := ledger.OrderID(id, vm.Epoch)
	w.guests.epochs[key] = cmp.Or(w.guests.epochs[key], w.now)
	age := w.now.Sub(w.guests.epochs[key])
	if age < gueststatus.SampleInterval {
		return report
	}
	report.Epoch = vm.Epoch
	cutOff := gueststatus.Status{State: gueststatus.NotWorking, Reason: gueststatus.CutOff, Detail: "its traffic has stopped", Path: guestLAN}
	switch verifying := mayChange(vm.CurrentVerification()); {
	case !verifying && dropped && vm.Baseline.InUse():
		report.Status = cutOff
	case !verifying:
		report.Baseline = &gueststatus.Baseline{Sends: true}
		if reached {
			report.Baseline.Flows = []gueststatus.Flow{{Path: guestLAN, Gap: gueststatus.SampleInterval}}
		}
	case fault == "undecided":
	case fault == "hangs":
		report.Result, report.ResultDetail = gueststatus.ResultFails, "its QEMU process does not answer"
	case !vm.Baseline.InUse():
		report.Result, report.ResultDetail = gueststatus.ResultCannotTell, "it had no steady traffic"
	case reached:
		report.Result = gueststatus.ResultWorks
	case age >= 30*time.Second:
		report.Status = cutOff
		report.Result, report.ResultDetail, report.ResultPath = gueststatus.ResultCutOff, cutOff.Detail, guestLAN
	}
	return report
}

// guestCommands returns the script commands for the guests' traffic.
func guestCommands() map[string]scriptCommand {
	return map[string]scriptCommand{
		// client VM on|off connects the VM to the network, and says whether a client talks to it.
		"client": {do: func(w *world, _ *host, id haven.VMID, f []string) error {
			if w.needs == nil {
				w.needs = map[haven.VMID]haven.VMNeeds{}
			}
			w.needs[id] = haven.VMNeeds{Listed: true, Connected: []haven.GuestNetwork{guestLAN.Network}}
			w.guestTraffic().hasClient[id] = f[2] == "on"
			return nil
		}},
		// bridge HOST [drops|blind|undecided|hangs|VM] sets the host's fault; see guestWorld.
		"bridge": hostCommand(func(w *world, h *host, f []string) { w.guestTraffic().faults[h.id] = f[2] }),
		// guests logs the verifications, the marks, and the guests that hosts in maintenance wait for.
		"guests": clusterCommand(func(w *world, _ []string) error {
			w.showGuests()
			return nil
		}),
	}
}

func (w *world) showGuests() {
	s, in := w.state, new(w.input())
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		if v := vm.CurrentVerification(); v != nil {
			w.log("guest  %s: %s", vm.Name, v.Outcome().Text())
		}
		if vm.CurrentCutOff() != nil {
			response, final := CutOffResponse(s, vm, in, &w.cfg)
			w.log("guest  %s: %s; final: %t", vm.Name, response, final)
		}
	}
	for _, id := range s.HostIDs() {
		for _, mark := range MarksOf(s, in, s.Hosts[id]) {
			w.log("mark   %s: %s", id, mark.reason())
		}
		for _, vm := range s.AwaitedGuests(s.Hosts[id]) {
			why, _ := AwaitedGuest(s, vm, in, &w.cfg)
			w.log("awaits %s: %s", id, why)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.Incidents)) {
		for _, guest := range s.Incidents[id].Restarted {
			w.log("trouble %s: %s: %s; then: %s", id, w.names[guest.VM], guest.Restarted.Text(), cmp.Or(guest.Migrated.Text(), "nothing"))
		}
	}
}
