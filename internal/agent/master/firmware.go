package master

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// ServeSaveFirmware stores the firmware state that a host sends. It fails unless this agent is the
// master.
func (ac *Actions) ServeSaveFirmware(ctx context.Context, from haven.HostID, u peer.FirmwareUpdate) (client.Done, error) {
	return client.Done{Status: "done"}, ac.saveFirmware(ctx, from, u)
}

func (ac *Actions) saveFirmware(ctx context.Context, from haven.HostID, u peer.FirmwareUpdate) error {
	if ac.d.Consensus.Leading() == nil {
		return haven.ErrNotMaster
	}
	if len(u.Data) > ledger.MaxPackedBytes {
		return api.BadRequest(fmt.Errorf("firmware state of %d bytes, want at most %d", len(u.Data), ledger.MaxPackedBytes))
	}
	unchanged, newTPM := ac.compareFirmware(u)
	errs, err := ac.d.Consensus.Commit(ctx, ledger.SaveFirmware{
		VM: u.VM, Host: from, Replaces: u.Replaces, Unchanged: unchanged, NewTPM: newTPM,
		Copy: ledger.FirmwareCopy{Digest: u.Digest, Problem: u.Problem, KeyID: u.KeyID, Data: u.Data, At: time.Now(), Read: u.Read},
	})
	if err != nil {
		return err
	}
	if errs[0] != nil {
		return api.Refused("%s", errs[0])
	}
	return nil
}

// compareFirmware compares an update with the stored copy. Both results are false if either copy
// cannot be opened.
func (ac *Actions) compareFirmware(u peer.FirmwareUpdate) (unchanged, newTPM bool) {
	var stored []byte
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.RecordOf(u.VM); vm != nil {
			stored = vm.Firmware.Data
		}
	})
	keys := ac.d.Orders.FirmwareKeys()
	before, err := keys.Open(u.VM, stored)
	if err != nil {
		return false, false
	}
	after, err := keys.Open(u.VM, u.Data)
	return err == nil && before.SameContent(after), err == nil && before.LosesTPM(after)
}

// ResealFirmware re-encrypts, with the primary key, the copies that use a key about to be removed.
// A host does that by itself only for the current state of its VMs, and only while it is up.
func (ac *Actions) ResealFirmware(ctx context.Context, keyID string) error {
	var old []ledger.VM // one for each copy
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range slices.Concat(s.VMIDs(), s.RecordedIDs()) {
			vm := s.RecordOf(id)
			copies := []ledger.FirmwareCopy{vm.Firmware}
			for _, e := range vm.FirmwareHistory.States {
				copies = append(copies, e.Copy)
			}
			for _, f := range copies {
				if f.KeyID == keyID {
					old = append(old, ledger.VM{ID: vm.ID, Name: vm.Name, Firmware: f})
				}
			}
		}
	})
	keys := ac.d.Orders.FirmwareKeys()
	var commands []ledger.Command
	for _, vm := range old {
		state, err := keys.Open(vm.ID, vm.Firmware.Data)
		if err != nil {
			ac.d.Log.Warn("cannot open the copy of a VM's firmware state", "vm", vm.Name, "error", err)
			continue // keeping the old key would not make it readable
		}
		sealed, err := keys.Seal(vm.ID, state)
		if err != nil {
			return fmt.Errorf("encrypt the firmware state of %s with the new key: %w", vm.Name, err)
		}
		next := ledger.FirmwareCopy{Digest: sealed.Digest, KeyID: sealed.KeyID, Data: sealed.Data, At: vm.Firmware.At}
		commands = append(commands, ledger.ResealFirmware{VM: vm.ID, Checksum: vm.Firmware.Checksum(), Copy: next})
	}
	return ac.d.Consensus.Propose(ctx, commands...)
}
