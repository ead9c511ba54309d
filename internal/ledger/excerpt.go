package ledger

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// Excerpt holds the hosts and some VMs of a state. It shares no memory with that state, so a forecast can apply
// commands to it while the ledger goes on.
type Excerpt struct {
	encoded []byte
	err     error
}

// Excerpt copies the hosts, and the VMs for which keep is true. It leaves out incidents, histories and planned work.
func (s *State) Excerpt(keep func(*VM) bool) Excerpt {
	part := New(s.Cluster)
	part.Generation, part.Level = s.Generation, s.Level
	part.Overrides = map[haven.VMID]*Override{}
	for id, h := range s.Hosts {
		copied := *h
		copied.Incident = ""
		copied.Hardware = Hardware{Faults: h.Hardware.Faults} // Only they affect a placement.
		part.Hosts[id] = &copied
	}
	for id, vm := range s.VMs {
		if !keep(vm) {
			continue
		}
		copied := *vm
		copied.FirmwareHistory, copied.SnapshotMetadata = FirmwareHistory{}, HistoryCopy{} // They can be large.
		part.VMs[id] = &copied
		if override := s.Overrides[id]; override != nil {
			part.Overrides[id] = override
		}
	}
	encoded, err := json.Marshal(part)
	return Excerpt{encoded, err}
}

// State returns a new state with the content of the excerpt.
func (e Excerpt) State() (*State, error) {
	s, err := New(""), e.err
	if err == nil {
		err = json.Unmarshal(e.encoded, s)
	}
	if err != nil {
		return nil, fmt.Errorf("copy the ledger: %w", err)
	}
	return s, nil
}

// AssumeFreed frees one VM as a proof about its host would. It checks nothing, and is only for the state of an Excerpt.
func (s *State) AssumeFreed(vm *VM, at time.Time) {
	alone := *s
	alone.VMs = map[haven.VMID]*VM{vm.ID: vm}
	alone.freeOwned(vm.Owner, vm.OwnerBoot, Freed{By: FreedByProof, Host: vm.Owner, Boot: vm.OwnerBoot, At: at}, "")
}
