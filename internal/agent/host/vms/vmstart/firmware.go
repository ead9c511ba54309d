package vmstart

import (
	"context"
	"errors"
	"fmt"

	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
)

// placeFirmware restores the VM's newest known UEFI variables and TPM state on this host, or fails. If an operator
// has accepted their loss, it falls back to an outdated copy or to blank state, and says so in the order's notes.
func (s *start) placeFirmware(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	nvram, tpmDir, err := s.Hypervisor.FirmwarePaths(ctx, s.xml)
	if err != nil {
		return fmt.Errorf("locate UEFI variables and TPM state: %w", err)
	}
	here := firmware.Location{NVRAM: nvram, TPMDir: tpmDir}
	keepLocal := s.details.RanHereLast && !s.details.Restored
	state, why := s.openCopy(here)
	if why == nil && !s.details.Outdated {
		if why = s.Firmware.Restore(ctx, state, keepLocal); why == nil {
			return nil
		}
	}
	switch {
	case keepLocal && s.Firmware.Present(ctx, here):
		return nil
	case !s.details.AcceptLoss:
		if why == nil {
			why = errors.New("the copy is outdated")
		}
		return fmt.Errorf("cannot restore its UEFI variables and TPM state: %w (fix: to start without them, run: haven vm retry %s --accept-firmware-loss)", why, s.order.Name)
	case why == nil && s.Firmware.Restore(ctx, state, keepLocal) == nil:
		s.notes = append(s.notes, "started from an outdated copy of its UEFI variables and TPM state, as an operator allowed")
		return nil
	}
	if err := s.Firmware.Reset(ctx, here); err != nil {
		return fmt.Errorf("remove old UEFI variables and TPM state: %w", err)
	}
	s.notes = append(s.notes, "started with blank UEFI variables and TPM state, except for what is on shared storage, as an operator allowed")
	return nil
}

// openCopy decrypts the copy, and checks that the definition would use it.
func (s *start) openCopy(here firmware.Location) (firmware.State, error) {
	if len(s.details.Firmware) == 0 {
		return firmware.State{}, errors.New("there is no copy")
	}
	state, err := s.keys.Open(s.order.VM, s.details.Firmware)
	if err != nil {
		return state, err
	}
	return state, state.CheckPathsMatch(here, s.xml)
}
