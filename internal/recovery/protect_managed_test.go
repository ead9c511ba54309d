package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func (h *host) manage(id haven.VMID) {
	info := h.vms[id]
	info.Manager = haven.ManagerNova
	h.vms[id] = info
}

func TestManagedGuestsLeaveTheLedger(t *testing.T) {
	for _, optedIn := range []bool{false, true} {
		w, vm := needsWorld(t, haven.VMNeeds{})
		if optedIn {
			w.mustApply(t, ledger.SetOverride{VM: vm.ID, Protect: ledger.ProtectYes, By: "op", At: w.now})
		}
		w.hosts["a"].manage(vm.ID) // as an upgraded agent reports it
		if w.run(10 * time.Second); w.state.VMs[vm.ID] != nil {
			t.Fatalf("opted in: %t; it is still in the ledger", optedIn)
		}
		w.mustApply(t, ledger.SetMaintenance{Host: "a", On: true, VMs: ledger.MaintenanceMigrate, By: "op", At: w.now})
		if w.run(10 * time.Second); w.state.VMs[vm.ID] != nil || len(w.running(vm.ID)) != 1 || w.running(vm.ID)[0] != "a" {
			t.Errorf("maintenance took it along: it runs on %v", w.running(vm.ID))
		}
	}
}

// The guest's host died before its agent was upgraded, so only the stored definition shows that it is managed.
func TestManagedGuestOfADeadHostIsNotStarted(t *testing.T) {
	w := newWorld()
	w.cfg.ManagerOf = func(d ledger.Definition) haven.Manager {
		return map[bool]haven.Manager{true: haven.ManagerNova}[d.SHA == definition("guest").SHA]
	}
	w.m = New(w.cfg)
	for _, id := range []haven.HostID{"a", "b", w.self} {
		w.addHost(id, haven.RoleHypervisor)
	}
	guest, own := w.addVM("guest", w.hosts["a"], 512), w.addVM("own", w.hosts["a"], 512)
	w.run(time.Second)
	w.state.VMs[guest].RequirementsEpoch = 0 // as an older agent leaves it
	if w.kill("a"); w.state.VMs[guest] != nil || len(w.running(guest)) > 0 || len(w.running(own)) != 1 {
		t.Errorf("the guest runs on %v, the other VM on %v", w.running(guest), w.running(own))
	}
}

func TestOnlyDefinitionsLeftBehindAreSetAside(t *testing.T) {
	w, vm := needsWorld(t, haven.VMNeeds{})
	setAside := func(host haven.HostID) bool {
		inv := haven.Inventory{Host: host, Complete: true, VMs: []haven.VMInfo{{ID: vm.ID, State: haven.VMShutOff, Persistent: true}}}
		latest := func(id haven.HostID) haven.Inventory { return w.inventory(w.hosts[id]) }
		return len(Instruct(w.state, host, inv, latest).SetAside) > 0
	}
	if w.kill("a"); hostOf(vm) != "b" || !setAside("a") || setAside("c") {
		t.Fatalf("it runs on %q; set aside where it ran: %t, where an operator defined it: %t", hostOf(vm), setAside("a"), setAside("c"))
	}
	if w.mustApply(t, ledger.SetArmed{By: "op", At: w.now}); setAside("a") {
		t.Error("set aside while disarmed")
	}
	w.mustApply(t, ledger.SetArmed{Armed: true, By: "op", At: w.now})
	if vm.Desired = ledger.DesiredStopped; setAside("a") {
		t.Error("set aside while the VM is stopped")
	}
	vm.Desired = ledger.DesiredRunning
	a := w.hosts["a"]
	a.verdict = ""
	delete(a.vms, vm.ID)
	w.bootHost(a)
	w.editView = func(_ haven.HostID, v HostView) HostView { v.Observed.ReportAt = w.now; return v }
	if w.run(10 * time.Second); setAside("a") {
		t.Errorf("an operator's new definition is set aside where the old one was: stale on %v", vm.LeftoverDefinitionHosts)
	}
}
