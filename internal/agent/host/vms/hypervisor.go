package vms

import (
	"context"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// Hypervisor is the driver for this host's libvirt.
type Hypervisor interface {
	vmrestart.Hypervisor
	DefinitionEditor
	// StartDefined starts a VM as this host has it, and resumes its saved memory if there is any.
	StartDefined(ctx context.Context, id haven.VMID) error
	// LookUp returns an inventory with at most one VM. It answers also while libvirt waits for the hook of another.
	LookUp(ctx context.Context, id haven.VMID) (haven.Inventory, error)
	// Definition returns a VM's definition as its next start will use it.
	Definition(ctx context.Context, id haven.VMID) ([]byte, error)
	// Facts parses the definition of a VM on this host. An invalid policy is reported in the facts,
	// not as an error.
	Facts(ctx context.Context, xml []byte) (haven.VMFacts, error)
	// Load returns the host's resources, and what the VMs of inv leave free.
	Load(inv haven.Inventory) (haven.HostLoad, error)
	// Capabilities returns the host's capabilities. Those that cannot be read are nil, and the error says
	// why.
	Capabilities(ctx context.Context) (haven.HostCapabilities, error)
	// Hints receives a value when a VM may have changed.
	Hints() <-chan struct{}
	// Run does the driver's background work until ctx ends.
	Run(ctx context.Context)
}

// ServeInventory returns a fresh list of this host's VMs to a master whose ledger has the given generation.
// A VM that is being started is listed with an unknown state. If the ledger was restored after the start was
// ordered, the master does not know of that start, and could otherwise start the VM a second time (P1).
func (od *Orders) ServeInventory(ctx context.Context, _ haven.HostID, generation uint64) (haven.Inventory, error) {
	starting := od.Starting(generation) // first, so that a start that ends meanwhile is in the inventory
	inv := od.d.Inventory.RefreshWithWriters(ctx)
	if !inv.Complete && od.d.Hypervisor != nil {
		if known, err := od.d.ListVMsWithoutLibvirt(ctx); err == nil {
			inv.Dormant, inv.Known = true, append(known, starting...)
		}
	}
	for _, id := range starting {
		if inv.Has(id) == haven.No {
			inv.VMs = slices.DeleteFunc(slices.Clone(inv.VMs), func(i haven.VMInfo) bool { return i.ID == id })
			inv.VMs = append(inv.VMs, haven.VMInfo{
				ID: id, State: haven.VMUnknown,
				Reason: "a start may still be in progress; this clears when the VM runs there or the host reboots",
			})
		}
	}
	return inv, nil
}

// ServeLookUp is like ServeInventory for one VM, but does not wait for this host's hook.
func (od *Orders) ServeLookUp(ctx context.Context, _ haven.HostID, q peer.LookUpRequest) (haven.Inventory, error) {
	if od.d.Hypervisor == nil {
		return haven.Inventory{}, haven.ErrNotFound
	}
	if slices.Contains(od.Starting(q.Generation), q.VM) {
		return haven.Inventory{Why: "a start may still be in progress"}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	inv, err := od.d.Hypervisor.LookUp(ctx, q.VM)
	inv.Host, inv.Boot = od.d.Host, od.d.Boot
	return inv, err
}

// ServeDefinition reads the definition of a VM that the master may protect.
func (od *Orders) ServeDefinition(ctx context.Context, _ haven.HostID, id haven.VMID) (peer.DefinitionAnswer, error) {
	answer, err := od.readDefinition(ctx, id)
	if err == nil && answer.Info.Manager == "" {
		od.definitions.noteCandidate(ctx, id)
	}
	return answer, err
}

// readDefinition reads a VM's definition and describes the VM.
func (od *Orders) readDefinition(ctx context.Context, id haven.VMID) (peer.DefinitionAnswer, error) {
	if od.d.Hypervisor == nil {
		return peer.DefinitionAnswer{}, haven.ErrNotFound
	}
	inv, _, _, _ := od.d.Inventory.Get()
	info, ok := inv.Find(id)
	if !ok {
		return peer.DefinitionAnswer{}, fmt.Errorf("VM %s: %w", id, haven.ErrNotFound)
	}
	xml, err := od.d.Hypervisor.Definition(ctx, id)
	if err != nil {
		return peer.DefinitionAnswer{}, fmt.Errorf("read definition of VM %s: %w", id, err)
	}
	facts, err := od.d.Hypervisor.Facts(ctx, xml)
	if err != nil {
		// The VM can still be started: libvirt gets the definition unchanged.
		facts = haven.VMFacts{Version: haven.FactsVersion, PolicyError: "the definition cannot be read: " + err.Error()}
	}
	var firmwarePlaces []haven.Need
	if info.Manager == "" {
		firmwarePlaces = od.listNeeds(ctx, info, xml, &facts.Needs)
	}
	if facts.Source, err = od.describeSource(ctx, info, xml); err != nil {
		return peer.DefinitionAnswer{}, fmt.Errorf("read definition of VM %s: %w", id, err)
	}
	answer := peer.DefinitionAnswer{Boot: od.d.Boot, Info: info, XML: xml, Facts: facts, FirmwarePlaces: firmwarePlaces}
	if info.State.Present() {
		answer.MissingDisks = od.missingDisks(ctx, facts.Needs.Host)
	}
	return answer, nil
}
