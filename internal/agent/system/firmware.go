package system

import (
	"context"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/vms/firmware"
	"github.com/haven-ha/haven/internal/agent/vms/vmstart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// realFirmware finds firmware state through libvirt.
type realFirmware struct {
	*firmware.Store
	virt *libvirt.Client
}

func (f realFirmware) Locate(ctx context.Context, xml []byte) (firmware.Location, error) {
	nvram, tpmDir, err := f.virt.FirmwarePaths(ctx, xml)
	return firmware.Location{NVRAM: nvram, TPMDir: tpmDir}, err
}

// openVMParts sets up what follows a VM to another host. d.Probe must be set.
func (r Real) openVMParts(d *agent.Deps, hyp libvirt.Hypervisor, files firmware.Identifier) {
	shared := r.Config.Restart.SharedPaths
	needs, store := libvirt.Needs{Client: hyp.Client, Files: files, SharedPaths: shared}, &firmware.Store{Files: files}
	d.Needs, d.Firmware = needs, realFirmware{store, hyp.Client}
	d.Starts = vmstart.Host{Hypervisor: hyp, Needs: needs, Firmware: store, Files: files, Prober: d.Probe, SharedPaths: shared, Log: r.Log}
}
