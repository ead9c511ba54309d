package diagnose

import (
	"context"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// writePlaces returns the storage that this host's protected VMs write to.
func (dr *Doctor) writePlaces(ctx context.Context, mountinfo string) (places []doctor.WritePlace) {
	ctx, cancel := context.WithTimeout(ctx, vmListTimeout)
	defer cancel()
	self, _ := dr.d.Config.Current().Host(dr.d.Host)
	inv, _ := dr.d.Hypervisor.Inventory(ctx) // The libvirt check reports a failure.
	protected := dr.d.Definitions.ProtectedHere()
	all := slices.DeleteFunc(slices.Clone(inv.VMs), func(vm haven.VMInfo) bool { return !protected(vm.ID) })
	for _, vm := range all[:min(len(all), maxDefinitions)] {
		xml, err := dr.d.Hypervisor.Definition(ctx, vm.ID)
		if err != nil {
			continue
		}
		for _, t := range vmneeds.ParseWrites(xml).Targets(dr.needsOf(ctx, vm.ID, xml)) {
			places = doctor.AddWritePlace(places, t, fencingBlocksWrites(self.Fencing, t), mountinfo)
		}
	}
	return places
}

// needsOf returns a VM's needs from the ledger. A host without a copy of the ledger has only
// those of the definition, which do not say where UEFI and TPM state is kept.
func (dr *Doctor) needsOf(ctx context.Context, id haven.VMID, xml []byte) (needs haven.VMNeeds) {
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[id]; vm != nil {
			needs = vm.Facts.Needs
		}
	})
	if !needs.Listed {
		facts, _ := dr.d.Hypervisor.Facts(ctx, xml) // Without facts, volumes count as not covered.
		needs = haven.VMNeeds{Disks: facts.Needs.Disks}
	}
	return needs
}

// fencingBlocksWrites reports whether fencing can block a host's writes to storage t. That needs either a device in
// fencing.storage that covers t, or a fencing level made only of devices that cut storage access. Such a
// level is taken to cover all storage.
func fencingBlocksWrites(f config.HostFencing, t haven.WriteTarget) bool {
	return slices.ContainsFunc(f.Storage, func(name string) bool { return f.Devices[name].Covers.Includes(t) }) ||
		slices.ContainsFunc(f.Levels, func(level []string) bool {
			return len(level) > 0 && !slices.ContainsFunc(level, func(name string) bool { return f.Devices[name].Command.Proves != config.ProvesStorage })
		})
}
