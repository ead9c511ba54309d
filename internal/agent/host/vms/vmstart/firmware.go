package vmstart

import (
	"context"
	"errors"
	"fmt"

	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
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
	if here, err = s.avoidOtherVMs(ctx, here, keepLocal); err != nil {
		return fmt.Errorf("%w (fix: give one of the two VMs another path with 'virsh edit', and run: %s)", err, s.retryCommand())
	}
	state, why := s.openCopy(here)
	if why == nil && !s.details.Outdated {
		if why = s.Firmware.Restore(ctx, state, keepLocal); why == nil {
			return nil
		}
	}
	switch {
	case keepLocal && s.Firmware.Present(ctx, here):
		return nil
	case errors.Is(why, firmware.ErrInUse): // Accepting a loss would not help.
		return fmt.Errorf("cannot restore its %w (fix: stop the program that has locked the file, and run: %s)", why, s.retryCommand())
	case !s.details.AcceptLoss:
		if why == nil {
			why = errors.New("the copy is outdated")
		}
		return fmt.Errorf("cannot restore its UEFI variables and TPM state: %w (fix: to start without them, run: %s --accept-firmware-loss)", why, s.retryCommand())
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

func (s *start) retryCommand() string { return "haven vm retry " + plain.ShellQuote(s.order.Name) }

// avoidOtherVMs changes the definition if another VM of this host has the same file of UEFI variables. It returns
// where the VM then keeps its firmware state.
func (s *start) avoidOtherVMs(ctx context.Context, here firmware.Location, keepLocal bool) (firmware.Location, error) {
	vm := s.order.VM
	if other := s.Hypervisor.ReserveFirmwarePath(vm, here.NVRAM); other != "" {
		own := firmware.OwnPath(here.NVRAM, vm)
		if keepLocal && !s.Firmware.Present(ctx, firmware.Location{NVRAM: own}) {
			return here, nil // It last ran with this very file.
		}
		xml, err := libvirt.WithNVRAM(s.xml, own)
		if err != nil {
			return here, fmt.Errorf("the VM %s on this host also uses %s: %w", other, here.NVRAM, err)
		}
		s.notes = append(s.notes, fmt.Sprintf("its UEFI variables are now in %s: the VM %s on this host uses %s", own, other, here.NVRAM))
		s.xml = xml
		here.NVRAM = own
	}
	if keepLocal {
		return here, nil
	}
	return here, here.Reserve(s.Hypervisor, vm)
}

// openCopy decrypts the copy, and checks that the definition would use it, and no other VM.
func (s *start) openCopy(here firmware.Location) (firmware.State, error) {
	if len(s.details.Firmware) == 0 {
		return firmware.State{}, errors.New("there is no copy")
	}
	state, err := s.keys.Open(s.order.VM, s.details.Firmware)
	if err != nil {
		return state, err
	}
	if state, err = state.For(s.order.VM, here, s.xml); err != nil || state.Location() == here {
		return state, err
	}
	return state, state.Location().Reserve(s.Hypervisor, s.order.VM)
}
