package recovery

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func hostWithDiskFaults(faults ...haven.DiskFault) HostView {
	view := HostView{Connected: true, DiskFaults: faults, RawInventory: haven.Inventory{Complete: true}}
	for _, name := range []string{"db", "stale", "web"} {
		view.RawInventory.VMs = append(view.RawInventory.VMs, haven.VMInfo{ID: haven.VMID(name), Name: name, State: haven.VMRunning})
	}
	return view
}

func TestFailingVMsLeaveOutStaleCopiesAndOldReports(t *testing.T) {
	s := &ledger.State{VMs: map[haven.VMID]*ledger.VM{
		"db":    {Owner: "a", Phase: ledger.PhaseOwned},
		"stale": {Owner: "b", Phase: ledger.PhaseOwned},
	}}
	silent := hostWithDiskFaults(haven.DiskFault{VM: "web"})
	silent.Connected = false
	got := FailingVMs(s, &Input{Hosts: map[haven.HostID]HostView{"b": silent, "a": hostWithDiskFaults(
		haven.DiskFault{VM: "db", Disk: haven.AttachedDisk{Target: "vda", Path: "/a"}},
		haven.DiskFault{VM: "db", Disk: haven.AttachedDisk{Target: "vdb"}, Idle: true},
		haven.DiskFault{VM: "stale"}, haven.DiskFault{VM: "stopped"}, haven.DiskFault{VM: "web"},
	)}})
	want := []FailingVM{
		{VM: "db", Name: "db", Host: "a", Problem: "requests to disk vda (/a) keep failing; requests to disk vdb failed, and the guest has not written to it since"},
		{VM: "web", Name: "web", Host: "a", Problem: "requests to a disk keep failing"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestDiskThatFailsOnAndOffNotifiesOnce(t *testing.T) {
	s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": {ID: "a"}}}
	m := dryRun(s, Input{Hosts: map[haven.HostID]HostView{}}, Config{})
	var got []string
	for minute := range int64(60) {
		m.now, m.out.Notices = time.Unix(60*minute, 0), nil
		var faults []haven.DiskFault
		if minute <= 20 && minute%2 == 0 || minute == 40 {
			faults = append(faults, haven.DiskFault{VM: "db", Since: m.now})
		}
		if minute >= 1 && minute < 10 {
			faults = append(faults, haven.DiskFault{VM: "web", Since: time.Unix(60, 0)})
		}
		m.in.Hosts["a"] = hostWithDiskFaults(faults...)
		m.diskAlerts.step(s)
		for _, n := range m.out.Notices {
			got = append(got, fmt.Sprintf("%d %s: %.5s", minute, n.Kind, n.Text))
		}
	}
	want := []string{
		"0 vm-disk-errors: db on", "5 vm-disk-errors: web o", "25 vm-disk-errors-over: The d",
		"40 vm-disk-errors: db on", "45 vm-disk-errors-over: The d",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
