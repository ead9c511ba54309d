package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// P1: a cut that was verified at one server frees no VM whose disks are on another.
func TestVerificationCountsOnlyForItsTarget(t *testing.T) {
	on := func(export string) Config {
		device := StorageDevice{Name: "nfs", Target: export, Covers: haven.Coverage{Paths: []string{export}}}
		return Config{
			Hosts:        map[haven.HostID]HostConfig{"a": {Storage: []StorageDevice{device}}},
			WriteTargets: func(*ledger.VM) []haven.WriteTarget { return []haven.WriteTarget{{Path: "/y/disk"}} },
		}
	}
	for name, tt := range map[string]struct {
		verified, atResult string
		freed              bool
	}{
		"unchanged":                 {"/y", "/y", true},
		"changed after the result":  {"/x", "/x", false},
		"changed before the result": {"/x", "/y", false},
	} {
		h := &ledger.Host{ID: "a", Boot: "a1", Cuts: 1, Cut: &ledger.Cut{N: 1, Boot: "a1", Devices: []ledger.CutDevice{{Name: "nfs", Verified: true}}}}
		vm := &ledger.VM{ID: "v", Owner: "a", OwnerBoot: "a1", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
		s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": h}, VMs: map[haven.VMID]*ledger.VM{"v": vm}}
		m := New(on(tt.atResult))
		m.now = time.Unix(1000, 0)
		m.cuts.cutDone(s, Cut{Host: "a", Boot: "a1", N: 1, Device: "nfs", Target: tt.verified}, Done{})
		m.SetConfig(on("/y"))
		if freed := m.cuts.freeCoveredVMs(s, h, &ledger.Incident{}, m.cuts.progress(h)); freed != tt.freed {
			t.Errorf("%s: freed %v, want %v", name, freed, tt.freed)
		}
	}
}
