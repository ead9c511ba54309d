package vms

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmwaresync"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/firmwaresum"
	"github.com/haven-ha/haven/internal/ledger"
)

// Firmware reads and writes the UEFI variables and TPM state of this host's VMs.
type Firmware interface {
	firmwaresync.Store
	firmware.Reserver
	Restore(ctx context.Context, state firmware.State, keepLocal bool) error
	// Locate returns where this host keeps the firmware state of the VM that xml defines.
	Locate(ctx context.Context, xml []byte) (firmware.Location, error)
}

// FirmwareKeys returns the keys that encrypt firmware state: those of the gossip keyring.
func (od *Orders) FirmwareKeys() (keys firmware.Keys) {
	for _, k := range od.d.Consensus.Gossip.Ring() {
		keys = append(keys, k)
	}
	return keys
}

// RunFirmwareReplication keeps the ledger's copies of this host's VMs current.
func (od *Orders) RunFirmwareReplication(ctx context.Context) {
	var tracking sync.WaitGroup // It must not wait for a master that does not answer.
	defer tracking.Wait()
	tracking.Go(func() { od.trackFirmwareSums(ctx) })
	r := firmwaresync.Replicator{Store: od.d.Firmware, Locate: od.d.locateFirmware, Send: od.sendFirmware, Reading: od.firmwareReading, Log: od.d.Log}
	tick := time.NewTicker(firmwaresync.Interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			r.Round(ctx, now, od.replicatedVMs(), od.FirmwareKeys())
			od.restoreFirmware(ctx)
		}
	}
}

func (d *Deps) locateFirmware(ctx context.Context, id haven.VMID) (firmware.Location, error) {
	xml, err := d.Hypervisor.Definition(ctx, id)
	if err != nil {
		return firmware.Location{}, err
	}
	return d.Firmware.Locate(ctx, xml)
}

// firmwareReading dates a state that was just captured.
func (od *Orders) firmwareReading(state firmware.State) haven.FirmwareReading {
	return haven.FirmwareReading{Boot: od.d.Boot, Uptime: od.d.Boottime(), Sum: state.Sum()}
}

// FirmwareSums returns the checksums of the replicated firmware states, for the heartbeat.
func (od *Orders) FirmwareSums() haven.FirmwareSums { return od.firmwareSums.Sums() }

func (od *Orders) trackFirmwareSums(ctx context.Context) {
	inventory := func() haven.Inventory {
		inv, _, _, _ := od.d.Inventory.Get()
		return inv
	}
	locate := func(ctx context.Context, id haven.VMID) (nvram, tpm string, err error) {
		if !od.hasReplicatedFirmware(id) {
			return "", "", haven.ErrNotFound
		}
		l, err := od.d.locateFirmware(ctx, id)
		return l.NVRAM, l.TPMDir, err
	}
	od.firmwareSums.Run(ctx, firmwaresum.Host{Inventory: inventory, Locate: locate, Uptime: od.d.Boottime})
}

// hasReplicatedFirmware reports whether the ledger copies a VM's firmware state. The master's list does not say so
// until this host has reported the VM's start or arrival, and it may never be able to.
func (od *Orders) hasReplicatedFirmware(id haven.VMID) (has bool) {
	wanted := od.definitions.protectedVMs()
	if wanted != nil && slices.ContainsFunc(*wanted, func(w haven.VMAssignment) bool { return w.Firmware && w.VM == id }) {
		return true
	}
	if slices.ContainsFunc(od.definitions.recordedVMs(), func(w peer.RecordedVM) bool { return w.Firmware && w.VM == id }) {
		return true
	}
	od.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		vm := s.VMs[id]
		has = vm != nil && vm.Facts.Needs.FirmwareState && (!vm.Unprotected || s.Level >= ledger.RecordedLevel)
	})
	return has
}

// replicatedVMs lists the VMs whose firmware state the master last asked this host for.
func (od *Orders) replicatedVMs() (vms []firmwaresync.VM) {
	wanted := od.definitions.protectedVMs()
	if wanted == nil {
		return nil
	}
	inv, _, _, _ := od.d.Inventory.Get()
	for _, w := range *wanted {
		if !w.Firmware {
			continue
		}
		if info, ok := inv.Find(w.VM); ok {
			vms = append(vms, firmwaresync.VM{VMInfo: info, Digest: w.FirmwareDigest, Date: w.DateFirmware, LacksDate: w.FirmwareUndated})
		}
	}
	for _, w := range od.definitions.recordedVMs() {
		if !w.Firmware {
			continue
		}
		if info, ok := inv.Find(w.VM); ok {
			vms = append(vms, firmwaresync.VM{VMInfo: info, Digest: w.FirmwareDigest, Date: true, Unprotected: true})
		}
	}
	return vms
}

func (od *Orders) sendFirmware(ctx context.Context, u peer.FirmwareUpdate) error {
	master, ok := od.d.Consensus.Master()
	if !ok {
		return haven.ErrNotMaster
	}
	_, err := od.d.Peers.SaveFirmware.Call(ctx, master, u)
	return err
}

// ServeReadFirmware returns the encrypted state that a VM has left on this host, or why there is
// none. Only the master may ask.
func (od *Orders) ServeReadFirmware(ctx context.Context, from haven.HostID, q peer.FirmwareRequest) (peer.FirmwareUpdate, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil {
		return peer.FirmwareUpdate{}, fmt.Errorf("read firmware state: %w", err)
	}
	state, err := od.captureFirmware(ctx, q.XML)
	if err != nil {
		return peer.FirmwareUpdate{VM: q.VM, Problem: err.Error()}, ctx.Err()
	}
	u, err := firmwaresync.Seal(q.VM, state, od.FirmwareKeys())
	u.Read = od.firmwareReading(state)
	return u, err
}

func (od *Orders) captureFirmware(ctx context.Context, xml []byte) (firmware.State, error) {
	if od.d.Hypervisor == nil {
		return firmware.State{}, errors.New("this host keeps no firmware state")
	}
	location, err := od.d.Firmware.Locate(ctx, xml)
	if err != nil {
		return firmware.State{}, err
	}
	return od.d.Firmware.Capture(ctx, location)
}
