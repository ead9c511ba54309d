package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

func TestCutFencesAVMOnlyIfAllItsDisksAreCovered(t *testing.T) {
	covers := func(paths ...string) haven.Coverage { return haven.Coverage{Paths: paths} }
	for _, tt := range []struct {
		name     string
		disks    []string
		off      []string
		reported haven.VMInfo
		phase    ledger.Phase
		why      string // empty if it is fenced
	}{
		{name: "one device is enough for its disks", disks: []string{"/nfs/a"}, off: []string{"nfs"}},
		{name: "disks on two devices", disks: []string{"/nfs/a", "/san/b"}, off: []string{"nfs", "fabric-a", "fabric-b"}},
		{name: "one of two paths to a disk", disks: []string{"/san/b"}, off: []string{"fabric-a"}, why: "fabric-b is not verified"},
		{name: "one disk is not covered", disks: []string{"/nfs/a", "/nfs2/b"}, off: []string{"nfs"}, why: "/nfs2/b"},
		{name: "no disk", off: []string{"nfs"}, why: "no writable disk"},
		{name: "an open order", disks: []string{"/nfs/a"}, off: []string{"nfs"}, phase: ledger.PhaseOrdered, why: "being started"},
		{
			name: "a disk was attached", disks: []string{"/nfs/a"}, off: []string{"nfs"},
			reported: haven.VMInfo{ID: "v", State: haven.VMRunning, DefinitionSHA: "newer"}, why: "definition changed",
		},
	} {
		sc := newStepContext(Config{
			Hosts: map[haven.HostID]HostConfig{"a": {Storage: []StorageDevice{
				{Name: "nfs", Covers: covers("/nfs")}, {Name: "fabric-a", Covers: covers("/san")}, {Name: "fabric-b", Covers: covers("/san")},
			}}},
			WriteTargets: func(*ledger.VM) (all []haven.WriteTarget) {
				for _, disk := range tt.disks {
					all = append(all, haven.WriteTarget{Path: disk})
				}
				return all
			},
		})
		sc.in.Hosts = map[haven.HostID]HostView{"a": {RawInventory: haven.Inventory{VMs: []haven.VMInfo{tt.reported}}}}
		vm := &ledger.VM{ID: "v", Owner: "a", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, Definition: ledger.Definition{SHA: "known"}}
		if tt.phase != "" {
			vm.Phase = tt.phase
		}
		_, why := sc.fenceable(vm, func(name string) bool { return slices.Contains(tt.off, name) })
		if (why == "") != (tt.why == "") || !strings.Contains(why, tt.why) {
			t.Errorf("%s: got %q, want %q", tt.name, why, tt.why)
		}
	}
}

// A later boot may have unfenced itself, so a VM that was started in that boot is not a stale copy (P1).
func TestStaleCopyBelongsToOneBoot(t *testing.T) {
	h := &ledger.Host{ID: "a", Boot: "a2", PastBoots: []haven.BootID{"a1"}, StaleCopies: []ledger.FencedVM{{VM: "v"}}}
	v := []haven.VMID{"v"}
	for _, tt := range []struct {
		heartbeat knowledge.Heartbeat
		want      bool
	}{
		{knowledge.Heartbeat{Boot: "a2", VMs: v}, true},
		{knowledge.Heartbeat{Boot: "a3"}, true},
		{knowledge.Heartbeat{Boot: "a1", VMs: v}, true},
		{knowledge.Heartbeat{Boot: "a3", VMs: v}, false},
		{knowledge.Heartbeat{Boot: "a3", VMs: v, Complete: true, Listed: at(time.Unix(1, 0))}, false},
	} {
		ic := newInventoryCache(newStepContext(Config{}))
		ic.in.Hosts = map[haven.HostID]HostView{"a": {Observed: observed(tt.heartbeat)}}
		if got := ic.fencedOn(h, "v"); got != tt.want || ic.fencedOn(h, "other") {
			t.Errorf("%+v: got %v, want %v", tt.heartbeat, got, tt.want)
		}
	}
}
