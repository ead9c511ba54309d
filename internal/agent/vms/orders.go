package vms

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/vms/firmware"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/vmrestart"
)

// Starts prepares this host for the VM of an order, and starts it.
type Starts interface {
	Starter(o haven.Order, xml []byte, details peer.StartDetails, keys firmware.Keys) vmrestart.Starter
}

func (od *Orders) acceptOrder(q peer.OrderRequest) (haven.OrderReport, error) {
	if q.Start == nil || od.d.Starts == nil {
		return od.d.Executor.Accept(q.Order, q.XML)
	}
	return od.d.Executor.AcceptWith(q.Order, q.XML, od.d.Starts.Starter(q.Order, q.XML, *q.Start, od.FirmwareKeys()))
}

// StartTimeout bounds one start of a VM.
const StartTimeout = time.Minute

// ConfirmOrder asks the current master whether an order is still valid, right before the VM starts.
func (od *Orders) ConfirmOrder(ctx context.Context, o haven.Order, boot haven.BootID, state haven.StateID) error {
	master, ok := od.d.Consensus.Master()
	if !ok {
		return haven.ErrNotMaster
	}
	q := peer.ConfirmRequest{Order: o.ID, VM: o.VM, Epoch: o.Epoch, Boot: boot, State: state}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	ans, err := od.d.Peers.ConfirmOrder.Call(ctx, master, q)
	if err != nil {
		return err
	}
	if err := od.d.Executor.See(ans.Term); err != nil {
		return err
	}
	if !ans.Stands {
		return fmt.Errorf("%w: %s", vmrestart.ErrVoid, ans.Why)
	}
	return nil
}

// Hypervisor is the driver for this host's libvirt.
type Hypervisor interface {
	vmrestart.Hypervisor
	Keeper
	// Definition returns a VM's definition as its next start will use it.
	Definition(ctx context.Context, id haven.VMID) ([]byte, error)
	// Facts parses the definition of a VM on this host. An invalid policy is reported in the facts,
	// not as an error.
	Facts(ctx context.Context, xml []byte) (haven.VMFacts, error)
	// Load returns the host's resources, and what the VMs of inv leave free.
	Load(inv haven.Inventory) (haven.HostLoad, error)
	// Offers returns the host's capabilities. Those that cannot be read are nil, and the error says
	// why.
	Offers(ctx context.Context) (haven.HostOffers, error)
	// Hints receives a value when a VM may have changed.
	Hints() <-chan struct{}
	// Run does the driver's background work until ctx ends.
	Run(ctx context.Context)
}

// ServeInventory takes a fresh inventory for a master whose ledger has the given generation. A VM
// that is being started is reported as unknown, because that ledger may have replaced the one that
// ordered the start (P1).
func (od *Orders) ServeInventory(ctx context.Context, _ haven.HostID, generation uint64) (haven.Inventory, error) {
	starting := od.Starting(generation) // first, so that a start that ends meanwhile is in the inventory
	inv := od.d.Inventory.Refresh(ctx)
	if !inv.Complete && od.d.Dormant != nil {
		if known, err := od.d.Dormant(ctx); err == nil {
			inv.Dormant, inv.Known = true, append(known, starting...)
		}
	}
	for _, id := range starting {
		if inv.Has(id) == haven.No {
			inv.VMs = slices.DeleteFunc(slices.Clone(inv.VMs), func(i haven.VMInfo) bool { return i.ID == id })
			inv.VMs = append(inv.VMs, haven.VMInfo{
				ID: id, State: haven.VMUnknown,
				Reason: "a start of it is not known to be over; that is settled when it runs there, or the host boots anew",
			})
		}
	}
	return inv, nil
}

// ServeDefinition reads a VM's definition and describes the VM.
func (od *Orders) ServeDefinition(ctx context.Context, _ haven.HostID, id haven.VMID) (peer.DefinitionAnswer, error) {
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
	if info.Manager == "" {
		od.listNeeds(ctx, info, xml, &facts.Needs)
	}
	return peer.DefinitionAnswer{Boot: od.d.Boot, Info: info, XML: xml, Facts: facts}, nil
}

// Starting returns the VMs whose start may take effect at any time without the ledger knowing of
// it. This agent's copy of the ledger may be stale or absent.
func (od *Orders) Starting(generation uint64) []haven.VMID {
	return od.d.Executor.Starting(max(generation, od.d.Ledger.Generation(), od.d.Executor.Highest().Generation))
}

// startWatchInterval is how often unanswered starts are rechecked when nothing has changed, for
// example because the journal was not writable before.
const startWatchInterval = 10 * time.Second

// RunStartWatch passes each new inventory to the executor until ctx ends, so that it can settle
// starts with an unknown outcome.
func (od *Orders) RunStartWatch(ctx context.Context) {
	tick := time.NewTicker(startWatchInterval)
	defer tick.Stop()
	for {
		inv, _, _, changed := od.d.Inventory.Get()
		_, orders := od.Reports()
		od.d.Executor.Found(inv)
		select {
		case <-changed:
		case <-orders:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// ServeOrder accepts a start order from the master.
func (od *Orders) ServeOrder(_ context.Context, from haven.HostID, q peer.OrderRequest) (haven.OrderReport, error) {
	if od.d.Hypervisor == nil {
		return haven.OrderReport{}, fmt.Errorf("this is a witness: %w", haven.ErrNotFound)
	}
	if from != od.d.Host && !od.d.Registered() { // A master knows from its own ledger that it is registered.
		return haven.OrderReport{}, fmt.Errorf("order from %s: this agent was not told yet that it is registered: %w", from,
			haven.ErrUnavailable)
	}
	return od.acceptOrder(q)
}

// Reports returns the status of all orders, and a channel that is closed on the next change.
func (od *Orders) Reports() ([]haven.OrderReport, <-chan struct{}) { return od.d.Executor.Reports() }
