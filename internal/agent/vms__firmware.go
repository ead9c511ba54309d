package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/vms/firmware"
	"github.com/haven-ha/haven/internal/agent/vms/firmwaresync"
	"github.com/haven-ha/haven/internal/peer"
)

// Firmware reads the UEFI variables and TPM state of this host's VMs.
type Firmware interface {
	firmwaresync.Store
	// Locate returns where the VM of a definition has them on this host.
	Locate(ctx context.Context, xml []byte) (firmware.Location, error)
}

func (a *Agent) firmwareKeys() (keys firmware.Keys) {
	for _, k := range a.cluster.Ring() {
		keys = append(keys, k)
	}
	return keys
}

// replicateFirmware keeps the ledger's copies of this host's VMs current.
func (a *Agent) replicateFirmware(ctx context.Context) {
	r := firmwaresync.Replicator{Store: a.d.Firmware, Send: a.sendFirmware, Log: a.log}
	r.Locate = func(ctx context.Context, id haven.VMID) (firmware.Location, error) {
		xml, err := a.d.Hypervisor.Definition(ctx, id)
		if err != nil {
			return firmware.Location{}, err
		}
		return a.d.Firmware.Locate(ctx, xml)
	}
	tick := time.NewTicker(firmwaresync.Every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			r.Round(ctx, now, a.replicatedVMs(), a.firmwareKeys())
		}
	}
}

// replicatedVMs lists the VMs whose firmware state the master last asked this host for.
func (a *Agent) replicatedVMs() (vms []firmwaresync.VM) {
	wanted := a.protectedVMs()
	if wanted == nil {
		return nil
	}
	inv, _, _, _ := a.watch.get()
	for _, w := range *wanted {
		if !w.Firmware {
			continue
		}
		if info, ok := inv.Find(w.VM); ok {
			vms = append(vms, firmwaresync.VM{VMInfo: info, Digest: w.FirmwareDigest})
		}
	}
	return vms
}

func (a *Agent) sendFirmware(ctx context.Context, u peer.FirmwareUpdate) error {
	master, ok := a.master()
	if !ok {
		return haven.ErrNotMaster
	}
	_, err := a.peers.SaveFirmware.Call(ctx, master, u)
	return err
}

// ReadFirmware returns the encrypted state that a VM has left on this host, or why there is
// none. Only the master may ask.
func (a *Agent) ReadFirmware(ctx context.Context, from haven.HostID, q peer.FirmwareRequest) (peer.FirmwareUpdate, error) {
	master, _ := a.master()
	if err := leads(from, master, q.Term, a.executor.Highest()); err != nil {
		return peer.FirmwareUpdate{}, fmt.Errorf("read firmware state: %w", err)
	}
	state, err := a.captureFirmware(ctx, q.XML)
	if err != nil {
		return peer.FirmwareUpdate{VM: q.VM, Problem: err.Error()}, ctx.Err()
	}
	return firmwaresync.Seal(q.VM, state, a.firmwareKeys())
}

func (a *Agent) captureFirmware(ctx context.Context, xml []byte) (firmware.State, error) {
	if a.d.Firmware == nil {
		return firmware.State{}, errors.New("this host keeps no firmware state")
	}
	location, err := a.d.Firmware.Locate(ctx, xml)
	if err != nil {
		return firmware.State{}, err
	}
	return a.d.Firmware.Capture(ctx, location)
}
