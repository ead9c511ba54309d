package fakehost

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/agent/watch/netwatch"
	"github.com/haven-ha/haven/internal/hostinfo/diskhealth"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/vmrestart"
)

// noFirmware is the real store on a host whose VMs have neither UEFI variables nor a TPM.
type noFirmware struct{ *firmware.Store }

func (noFirmware) ReserveFirmwarePath(haven.VMID, string) string { return "" }

func (noFirmware) Locate(context.Context, []byte) (firmware.Location, error) {
	return firmware.Location{}, nil
}

// noHistories is a libvirt whose VMs have no snapshot metadata, checkpoints or jobs.
type noHistories struct{}

func (noHistories) HistoryStamp(string) vmrestart.HistoryStamp { return vmrestart.HistoryStamp{} }

func (noHistories) History(context.Context, haven.VMID) (vmrestart.History, error) {
	return vmrestart.History{}, nil
}

func (noHistories) RestoreHistory(_ context.Context, _ haven.VMID, saved vmrestart.History, _ bool) error {
	if !saved.Empty() {
		return errors.ErrUnsupported
	}
	return nil
}

func (noHistories) DetachSnapshots(context.Context, haven.VMID, []vmrestart.HistoryEntry) error {
	return errors.ErrUnsupported
}

func (noHistories) RepairCheckpoints(context.Context, haven.VMID) (broken, valid int, err error) {
	return 0, 0, nil
}

func (noHistories) Job(context.Context, haven.VMID) (string, error) { return "", nil }

// noDiskErrors keeps nothing for the next agent.
type noDiskErrors struct{}

func (noDiskErrors) Load(haven.BootID) ([]diskhealth.History, error) { return nil, nil }
func (noDiskErrors) Save(haven.BootID, []diskhealth.History) error   { return nil }

// uplinks gives every guest network a carrier, and no device to probe on.
type uplinks struct{}

func (uplinks) Read(_ context.Context, networks []haven.GuestNetwork) []uplink.Result {
	all := make([]uplink.Result, len(networks))
	for i := range all {
		all[i].Link = guestnet.Link{Carrier: guestnet.CarrierUp, Detail: "eth1 has a carrier", Physical: true}
	}
	return all
}

func (uplinks) Open(string) (netwatch.Socket, error) { return nil, errors.ErrUnsupported }
