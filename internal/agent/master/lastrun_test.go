package master

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// A VM with the disks 1 was stopped on host a.
func TestLastRunHasTheNewestKnownState(t *testing.T) {
	type result struct {
		disks                haven.DiskSum
		confirmed, oldMemory bool
	}
	nothing := func(*ledger.VM) {}
	for name, tt := range map[string]struct {
		claimant haven.HostID
		reported haven.DiskSum // 0 if a does not report
		change   func(*ledger.VM)
		want     result
	}{
		"on its last host":        {"a", 1, nothing, result{1, true, false}},
		"elsewhere":               {"b", 1, nothing, result{1, true, true}},
		"its last host is silent": {"b", 0, nothing, result{1, false, true}},
		"just edited":             {"b", 2, nothing, result{2, true, true}},
		"abandoned disks":         {"b", 2, func(vm *ledger.VM) { vm.Facts.Source.AbandonedSum = 2 }, result{1, false, true}},
		"a change in a heartbeat": {"b", 0, func(vm *ledger.VM) { vm.Revision.Outdated, vm.Revision.Seen.Sum = true, 3 }, result{3, false, true}},
		"a change with --live":    {"a", 1, func(vm *ledger.VM) { vm.Revision.Outdated, vm.Revision.Seen.Sum = true, 3 }, result{3, true, false}},
		"an edit after that":      {"a", 2, func(vm *ledger.VM) { vm.Revision.Outdated, vm.Revision.Seen.Sum = true, 3 }, result{2, true, false}},
		"old disks accepted":      {"b", 0, func(vm *ledger.VM) { vm.Revision.Outdated, vm.Revision.OldAccepted = true, true }, result{1, true, true}},
		"memory copied":           {"b", 1, func(vm *ledger.VM) { vm.Save.Epoch = 1 }, result{1, true, false}},
		"saved on both hosts":     {"b", 1, func(vm *ledger.VM) { vm.Save.Epoch, vm.LeftoverDefinitionHosts = 1, []haven.HostID{"b"} }, result{1, true, true}},
		"no readable definition":  {"b", 1, func(vm *ledger.VM) { vm.Facts.Source.DiskSum = 0 }, result{0, false, true}},
		"down in a migration":     {"a", 1, func(vm *ledger.VM) { vm.Outages = []ledger.Outage{{Migrating: true}} }, result{1, false, false}},
		"an old definition on the target of a migration": {"a", 2, func(vm *ledger.VM) {
			vm.Owner, vm.LastHost, vm.Revision = "b", "b", ledger.VMRevision{Host: "a", Seen: ledger.SeenDisks{Host: "a", Sum: 1}, Arrived: true}
		}, result{1, false, false}},
		"a short run elsewhere": {"a", 1, func(vm *ledger.VM) { vm.HandStart = ledger.HandStart{Host: "b", Epoch: 1} }, result{1, false, true}},
		"an order to its last host after one without a result": {"a", 1, func(vm *ledger.VM) {
			vm.Phase, vm.Order = ledger.PhaseFreed, &ledger.OrderRecord{Epoch: 1}
		}, result{1, false, true}},
		"orders only to its last host": {"a", 1, func(vm *ledger.VM) {
			vm.Phase, vm.Order, vm.LastHostOnlyEpoch = ledger.PhaseFreed, &ledger.OrderRecord{Epoch: 1}, 1
		}, result{1, false, false}},
		"an order without a result": {"a", 1, func(vm *ledger.VM) {
			vm.Phase, vm.Owner, vm.Order = ledger.PhaseFreed, "b", &ledger.OrderRecord{Epoch: 1}
		}, result{1, false, true}},
	} {
		vm := &ledger.VM{ID: "db", Epoch: 1, Phase: ledger.PhaseOwned, Desired: ledger.DesiredStopped, Owner: "a", LastHost: "a"}
		vm.Facts.Source.DiskSum = 1
		tt.change(vm)
		s := &ledger.State{Level: ledger.Newest, VMs: map[haven.VMID]*ledger.VM{"db": vm}}
		inv := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "db", State: haven.VMShutOff, Persistent: true, DiskSum: tt.reported}}}
		in := recovery.Input{Hosts: map[haven.HostID]recovery.HostView{"a": {Connected: tt.reported != 0, RawInventory: inv}}}
		last := lastRun(s, in, ledger.Claim{VM: "db", Host: tt.claimant})
		if got := (result{last.Disks, last.Confirmed, last.MemoryOutdated}); got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, got, tt.want)
		}
	}
}

func TestLastRunOfARecordWithoutAChecksum(t *testing.T) {
	xml := []byte(`<domain type='kvm'><name>db</name><devices><disk type='file' device='disk'>` +
		`<driver name='qemu' type='raw'/><source file='/srv/db.img'/><target dev='vda'/></disk></devices></domain>`)
	recorded, err := new(ledger.Packer).Pack(xml)
	must.NoError(t, err)
	drives, err := libvirt.Drives(xml)
	must.NoError(t, err)
	vm := &ledger.VM{ID: "db", Epoch: 1, Phase: ledger.PhaseOwned, Desired: ledger.DesiredStopped, Owner: "a", Definition: recorded}
	s := &ledger.State{Level: ledger.Newest, VMs: map[haven.VMID]*ledger.VM{"db": vm}}
	for host, atHome := range map[haven.HostID]bool{"a": true, "b": false} {
		last := lastRun(s, recovery.Input{}, ledger.Claim{VM: "db", Host: host})
		if last.Disks == 0 || last.Disks != libvirt.DiskSum(drives) || last.OwnDefinitionCounts != atHome {
			t.Errorf("on %s: the disks are %d, and its own definition counts: %t", host, last.Disks, last.OwnDefinitionCounts)
		}
	}
}

func TestLastRunOfAnUnprotectedVMIsAStartOnAnotherHost(t *testing.T) {
	began := time.Date(2027, 1, 9, 8, 0, 0, 0, time.UTC)
	shared, local := diskid.Remote("rbd:vms/db"), diskid.Local("/var/db.img")
	for name, tt := range map[string]struct {
		start ledger.HandStart
		disk  string
		want  bool
	}{
		"started elsewhere": {ledger.HandStart{Host: "b", At: began}, shared, true},
		"started here":      {ledger.HandStart{Host: "a", At: began}, shared, false},
		"never started":     {ledger.HandStart{}, shared, false},
		"a local disk":      {ledger.HandStart{Host: "b", At: began}, local, false},
	} {
		vm := &ledger.VM{ID: "db", Unprotected: true, Owner: "b", HandStart: tt.start}
		s := &ledger.State{Recorded: map[haven.VMID]*ledger.VM{"db": vm}}
		last := lastRun(s, recovery.Input{}, ledger.Claim{VM: "db", Host: "a", Writes: []haven.WritableDisk{{ID: tt.disk}}})
		if (last != nil) != tt.want || (last != nil && !last.Began.Equal(began)) {
			t.Errorf("%s: got %+v", name, last)
		}
	}
}
