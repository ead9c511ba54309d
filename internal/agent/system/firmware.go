package system

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/agent/host/vms/vmstart"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/mountpoint"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// realFirmware asks libvirt where a VM's firmware state is: its UEFI variables and TPM files.
type realFirmware struct {
	*firmware.Store
	virt *libvirt.Client
}

func (f realFirmware) Locate(ctx context.Context, xml []byte) (firmware.Location, error) {
	nvram, tpmDir, err := f.virt.FirmwarePaths(ctx, xml)
	return firmware.Location{NVRAM: nvram, TPMDir: tpmDir}, err
}

func (f realFirmware) ReserveFirmwarePath(id haven.VMID, path string) string {
	return f.virt.ReserveFirmwarePath(id, path)
}

// openVMParts sets up the parts that let a VM start on another host: the checks of its needs (what
// it requires of a host, such as disks and networks), its firmware state, its snapshot metadata and
// the start itself. d.Hypervisor.Probe must be set.
func (r Real) openVMParts(d *agent.Deps, hyp libvirt.Hypervisor, files firmware.Identifier) {
	store := &firmware.Store{Files: files}
	d.Hypervisor.Unmounted = mountpoint.NewFinder("/").Unmounted
	needs := vmneeds.Needs{Client: hyp.Client, Files: files, Unmounted: d.Hypervisor.Unmounted}
	h := liveHost{d.Live, needs, vmstart.Host{Hypervisor: hyp, Firmware: store, Files: files, Prober: d.Hypervisor.Probe, Log: r.Log}}
	d.Hypervisor.Needs, d.Hypervisor.Firmware, d.Hypervisor.Starts = h, realFirmware{store, hyp.Client}, h
	d.Hypervisor.WritableDisks, d.Hypervisor.BackingFiles = h.writableDisks, h.backingFiles
	d.Hypervisor.Histories = hyp
}

// liveHost checks and starts VMs. It reads restart.shared_paths for each call, so that a change of that
// setting takes effect without a restart.
type liveHost struct {
	config *config.Live
	needs  vmneeds.Needs
	host   vmstart.Host
}

func (h liveHost) currentNeeds() vmneeds.Needs {
	h.needs.SharedPaths = h.config.Current().Restart.SharedPaths
	return h.needs
}

func (h liveHost) Of(ctx context.Context, xml []byte) ([]haven.Need, error) {
	return h.currentNeeds().Of(ctx, xml)
}

func (h liveHost) CanLeave(ctx context.Context, id haven.VMID) (haven.NeedCheck, error) {
	return h.currentNeeds().CanLeave(ctx, id)
}

func (h liveHost) OfRunning(ctx context.Context, id haven.VMID) (haven.VMNeeds, error) {
	return h.currentNeeds().OfRunning(ctx, id)
}

func (h liveHost) Prepare(ctx context.Context, needs []haven.Need) error {
	return h.currentNeeds().Prepare(ctx, needs)
}

func (h liveHost) writableDisks(ctx context.Context, xml []byte) ([]haven.WritableDisk, error) {
	return h.currentNeeds().WritableDisks(ctx, xml)
}

func (h liveHost) backingFiles(ctx context.Context, id haven.VMID) ([]haven.WritableDisk, error) {
	return h.currentNeeds().BackingFiles(ctx, id)
}

func (h liveHost) Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck {
	return h.currentNeeds().Check(ctx, needs, home)
}

func (h liveHost) Starter(o haven.Order, xml []byte, details peer.StartDetails, keys firmware.Keys) vmrestart.Starter {
	needs := h.currentNeeds()
	h.host.Needs, h.host.SharedPaths = needs, needs.SharedPaths
	return h.host.Starter(o, xml, details, keys)
}
