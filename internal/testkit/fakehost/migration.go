package fakehost

import (
	"context"

	"github.com/haven-ha/haven"
)

// CanLeave finds no obstacle while libvirt answers: simulated VMs have no devices that QEMU cannot migrate.
func (a adapter) CanLeave(ctx context.Context, id haven.VMID) (haven.NeedCheck, error) {
	if _, err := a.Definition(ctx, id); err != nil {
		return haven.NeedCheck{}, err
	}
	return haven.NeedCheck{Met: haven.Yes}, nil
}

// OfRunning lists the needs of a start: simulated VMs have no CPU features, consoles or media.
func (a adapter) OfRunning(ctx context.Context, id haven.VMID) (haven.VMNeeds, error) {
	xml, err := a.Definition(ctx, id)
	if err != nil {
		return haven.VMNeeds{}, err
	}
	facts, err := a.Facts(ctx, xml)
	if err != nil {
		return haven.VMNeeds{}, err
	}
	needs, err := a.Of(ctx, xml)
	return haven.VMNeeds{MachineType: facts.Needs.MachineType, Networks: facts.Needs.Networks, Host: needs}, err
}

// Prepare does nothing: simulated hosts have no storage pools.
func (adapter) Prepare(context.Context, []haven.Need) error { return nil }
