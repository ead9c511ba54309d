package vms

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/vmrestart"
)

// Starts prepares this host for the VM of an order, and starts it.
type Starts interface {
	Starter(o haven.Order, xml []byte, details peer.StartDetails, keys firmware.Keys) vmrestart.Starter
}

// StartTimeout bounds one start of a VM.
const StartTimeout = time.Minute

// ServeOrder accepts a start order from the master.
func (od *Orders) ServeOrder(_ context.Context, from haven.HostID, q peer.OrderRequest) (haven.OrderReport, error) {
	if od.d.Hypervisor == nil {
		return haven.OrderReport{}, fmt.Errorf("this is a witness: %w", haven.ErrNotFound)
	}
	if from != od.d.Host && !od.d.Registered() { // A master knows from its own ledger that it is registered.
		return haven.OrderReport{}, fmt.Errorf("order from %s: this host is not registered with the master yet: %w", from,
			haven.ErrUnavailable)
	}
	return od.acceptOrder(q)
}

func (od *Orders) acceptOrder(q peer.OrderRequest) (haven.OrderReport, error) {
	starter := od.d.Executor.PlainStarter(q.Order, q.XML)
	if q.Start != nil { // Below EvidenceLevel, the order for a VM with an old record has no details.
		starter = od.d.Starts.Starter(q.Order, q.XML, *q.Start, od.FirmwareKeys())
	}
	if q.Start != nil && q.Start.CheckDisks != nil {
		starter = &checkedStart{Starter: starter, d: od.d, request: q}
	}
	if q.Start != nil && q.Start.RanHereLast {
		starter = lastHostStart{starter}
	}
	resumes := q.Start != nil && q.Start.Resume
	return od.d.Executor.AcceptWith(q.Order, q.XML, orderedStart{starter, q.Order.VM, q.XML, resumes, od})
}

// lastHostStart is a start on the host where the VM last ran. It extends the timeouts of the storage checks, because
// libvirt without Haven would wait for a busy NAS instead of failing the start (P12).
type lastHostStart struct{ vmrestart.Starter }

func (s lastHostStart) Prepare(ctx context.Context) error {
	return s.Starter.Prepare(patience.Extend(ctx))
}

// orderedStart lets the start guard recognise a start that the master has ordered and confirmed.
type orderedStart struct {
	vmrestart.Starter
	vm      haven.VMID
	xml     []byte
	resumes bool
	orders  *Orders
}

func (s orderedStart) Start(ctx context.Context) (vmrestart.Outcome, []string, error) {
	s.orders.activeStarts.Store(s.vm, s)
	defer s.orders.activeStarts.Delete(s.vm)
	return s.Starter.Start(ctx)
}

// CallsLibvirtFor reports whether this agent is starting a VM at this moment, and from which definition.
func (od *Orders) CallsLibvirtFor(id haven.VMID) (xml []byte, ok bool) {
	value, _ := od.activeStarts.Load(id)
	start, ok := value.(orderedStart)
	return start.xml, ok
}

// MayResume reports whether this agent is starting a VM at this moment, by an order that allows it to resume saved memory.
func (od *Orders) MayResume(id haven.VMID) bool {
	value, _ := od.activeStarts.Load(id)
	start, _ := value.(orderedStart)
	return start.resumes
}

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
	if !ans.Valid {
		return fmt.Errorf("%w: %s", vmrestart.ErrVoid, ans.Why)
	}
	return nil
}

// Starting returns the VMs whose start may take effect at any time without the ledger knowing of it.
// generation is the newest ledger generation that the caller knows, or 0. It is a parameter because this
// agent's copy of the ledger may be stale or absent.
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

// Reports returns the status of all orders, and a channel that is closed on the next change.
func (od *Orders) Reports() ([]haven.OrderReport, <-chan struct{}) { return od.d.Executor.Reports() }
