package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// A block device can grow while its VM runs, and no definition changes. The VM's needs have the device's size, so
// they are listed again whenever the block devices of its host change.

// deviceListing has two values of the haven.HostCapabilities.BlockDevicesSHA of a VM's host.
type deviceListing struct {
	requested string // when the VM's needs were last requested
	confirmed string // at the last request that found the ledger's list to be right
}

// devicesChanged reports whether a VM's block devices may have other sizes than its needs say.
func (pr *protector) devicesChanged(vm *ledger.VM) bool {
	now := pr.in.Hosts[vm.Owner].Capabilities.BlockDevicesSHA
	return now != "" && now != pr.devices[vm.ID].confirmed && slices.ContainsFunc(vm.Facts.Needs.Host, haven.Need.BlockDevice)
}

// noteDevicesRequested records with which block devices a VM's host is asked for its needs.
func (pr *protector) noteDevicesRequested(s *ledger.State, host haven.HostID, id haven.VMID) {
	if now := pr.in.Hosts[host].Capabilities.BlockDevicesSHA; now != "" && s.VMs[id] != nil {
		pr.devices[id] = deviceListing{requested: now, confirmed: pr.devices[id].confirmed}
	}
}

// confirmDevices ends the requests once the ledger has the needs that the host lists.
func (pr *protector) confirmDevices(vm *ledger.VM, fresh haven.VMNeeds) {
	if d, found := pr.devices[vm.ID]; found && fresh.Listed && slices.Equal(fresh.Host, vm.Facts.Needs.Host) {
		pr.devices[vm.ID] = deviceListing{requested: d.requested, confirmed: d.requested}
	}
}

func (pr *protector) pruneDevices(id haven.VMID) { delete(pr.devices, id) }
