package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// The ledger has a copy with the checksum 7 from host a. The VM runs on b, which has not become its last host.
func TestFirmwareChangeOnAHostThatIsNotTheLastOne(t *testing.T) {
	arrived := func(vm *ledger.VM) {
		vm.Revision = ledger.VMRevision{Seen: ledger.SeenDisks{Host: "b", Boot: "b1"}, Arrived: true}
	}
	ordered := func(vm *ledger.VM) {
		vm.Phase = ledger.PhaseOrdered
		vm.Owner, vm.OwnerBoot = "b", "b1"
	}
	withoutCopy := func(vm *ledger.VM) {
		arrived(vm)
		vm.Firmware.Digest = ""
	}
	recorded := func(vm *ledger.VM) {
		withoutCopy(vm)
		vm.LastHost = "b"
	}
	for name, tt := range map[string]struct {
		came      func(*ledger.VM)
		connected string // one letter for each host
		sum       haven.FirmwareSum
		outdated  bool
	}{
		"the target of a migration":        {arrived, "b", 8, true},
		"that target, without a change":    {arrived, "b", 7, false},
		"the source is about to hand over": {arrived, "ab", 8, false},
		"only the source is left":          {arrived, "a", 8, true},
		"the copy was outdated before":     {withoutCopy, "c", 8, true},
		"the target is recorded":           {recorded, "a", 8, false},
		"the previous host is back":        {ordered, "a", 8, true},
		"an unreported start":              {ordered, "c", 8, true},
		"that start, without a change":     {ordered, "c", 7, false},
		"a start that will be reported":    {ordered, "b", 8, false},
	} {
		vm := &ledger.VM{ID: "db", Phase: ledger.PhaseOwned, Owner: "a", OwnerBoot: "a1", LastHost: "a"}
		vm.Facts.Needs.FirmwareState = true
		vm.Revision.Seen = ledger.SeenDisks{Host: "a", Boot: "a1"}
		vm.Firmware = ledger.FirmwareCopy{Digest: "copy", Read: haven.FirmwareReading{Boot: "a1", Uptime: time.Hour, Sum: 7}}
		tt.came(vm)
		s := &ledger.State{Level: ledger.EvidenceLevel, Hosts: map[haven.HostID]*ledger.Host{"a": {Boot: "a1"}, "b": {Boot: "b1"}}}
		sums := haven.FirmwareSums{Uptime: time.Minute, VMs: map[haven.VMID]haven.FirmwareSum{"db": tt.sum}}
		in := Input{
			Hosts:    map[haven.HostID]HostView{},
			DiskSums: map[HostBoot]haven.DiskSums{{"b", "b1"}: {Firmware: sums}},
		}
		for _, host := range tt.connected {
			in.Hosts[haven.HostID(string(host))] = HostView{Connected: true}
		}
		if _, got := unreportedFirmware(s, &in, vm); got != tt.outdated {
			t.Errorf("%s: the copy is outdated: %t", name, got)
		}
	}
}
