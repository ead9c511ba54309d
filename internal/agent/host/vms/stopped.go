package vms

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// keepReceivedFor is how long the definition of a stopped VM that has just moved here is safe from removal. Until the
// move is committed, the master may mistake it for a stale definition, and ask this host to set it aside.
const keepReceivedFor = 20 * time.Second

// StoppedVMs starts, sends and receives stopped VMs at an operator's request.
type StoppedVMs struct {
	d           *Deps
	definitions *Definitions
	migrations  *Migrations
	orders      *Orders
}

// check verifies that the request comes from the master, and that the VM is neither active nor starting here, nor
// owned by a cloud manager. It returns a fresh inventory.
func (st *StoppedVMs) check(ctx context.Context, from haven.HostID, q peer.StoppedRequest) (haven.Inventory, error) {
	if err := st.migrations.checkRequest(from, q.Boot, q.Term); err != nil {
		return haven.Inventory{}, err
	}
	inv := st.d.Inventory.Refresh(ctx)
	switch {
	case !inv.Complete:
		return inv, refuseAsBusy("libvirt does not list its VMs: %s", inv.Why) // The master knows whether other starts are the cause.
	case inv.Has(q.VM) != haven.No || st.definitions.orderPending(q.VM):
		return inv, api.Refused("the VM is running or starting there")
	}
	return inv, st.definitions.refuseManaged(q.VM)
}

// refuseAsBusy returns a refusal that has changed nothing, and may end once this host has started its VMs.
func refuseAsBusy(format string, args ...any) error {
	err := api.Refused(format, args...)
	if e, ok := errors.AsType[*client.Error](err); ok {
		e.Type = client.ProblemBusy
	}
	return err
}

// ServeStart does what "virsh start" does, so libvirt's hook asks the start guard.
func (st *StoppedVMs) ServeStart(ctx context.Context, from haven.HostID, q peer.StoppedRequest) (peer.None, error) {
	if _, err := st.check(ctx, from, q); err != nil {
		return peer.None{}, err
	}
	err := st.d.Hypervisor.StartDefined(ctx, q.VM)
	if err != nil && !errors.Is(err, libvirt.ErrOutcomeUnknown) {
		err = api.Refused("%s", err)
	}
	return peer.None{}, err
}

// ServeHistory returns the snapshot and checkpoint metadata of a stopped VM that is about to move away.
func (st *StoppedVMs) ServeHistory(ctx context.Context, from haven.HostID, q peer.StoppedRequest) (vmrestart.History, error) {
	if _, err := st.check(ctx, from, q); err != nil {
		return vmrestart.History{}, err
	}
	history, err := st.migrations.histories.Flush(ctx, q.VM)
	if err != nil {
		return history, api.Refused("cannot save the VM's snapshot metadata: %s", err)
	}
	return history, nil
}

// ServeReceive prepares this host as for the start of a VM, and then only defines it.
func (st *StoppedVMs) ServeReceive(ctx context.Context, from haven.HostID, q peer.ReceiveRequest) (peer.None, error) {
	df := st.definitions
	select {
	case df.replacing <- struct{}{}:
		defer func() { <-df.replacing }()
	case <-ctx.Done():
		return peer.None{}, ctx.Err()
	}
	inv, err := st.check(ctx, from, q.StoppedRequest)
	if err != nil {
		return peer.None{}, err
	}
	// This comes before any change, because libvirt names the file of UEFI variables after the VM.
	if slices.ContainsFunc(inv.VMs, func(vm haven.VMInfo) bool { return vm.Name == q.Name && vm.ID != q.VM }) {
		return peer.None{}, api.Refused("another VM there is named %s; rename or undefine it", q.Name)
	}
	if err := st.prepare(ctx, &q); err != nil {
		return peer.None{}, api.Refused("%s", err)
	}
	maps.DeleteFunc(df.received, func(_ haven.VMID, at time.Time) bool { return time.Since(at) > keepReceivedFor })
	df.received[q.VM] = time.Now()
	if err := st.define(ctx, q); err != nil {
		return peer.None{}, api.Refused("%s", err)
	}
	st.d.Inventory.Refresh(ctx)
	st.d.Log.Info("defined a stopped VM that is moving to this host", "vm", q.Name, "uuid", q.VM)
	return peer.None{}, nil
}

// checkNeeds verifies the requirements that libvirt checks only when it starts a VM, and not when it defines one,
// such as networks, devices and the CPU. It includes CD images if "virsh start" would fail without them.
func (st *StoppedVMs) checkNeeds(ctx context.Context, q peer.ReceiveRequest) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	optional := libvirt.OptionalMedia(q.XML)
	needs := slices.DeleteFunc(slices.Clone(q.Details.Needs), func(n haven.Need) bool { return n.HoldsData() && (!n.Optional() || optional[n.Name]) })
	for i, check := range st.d.Needs.Check(ctx, needs, false) {
		switch {
		case check.Met != haven.No:
		case needs[i].Optional():
			return fmt.Errorf("%s; put it on shared storage, or eject it on the VM's host with 'virsh change-media %s %s --eject --config'",
				check.Problem, plain.ShellQuote(q.Name), plain.ShellQuote(needs[i].Name))
		default:
			return errors.New(check.String())
		}
	}
	return nil
}

// prepare verifies a VM's needs and disks, and puts its firmware state in place. If that needs another path, it
// changes q.XML.
func (st *StoppedVMs) prepare(ctx context.Context, q *peer.ReceiveRequest) error {
	defer st.d.DiskProbe.Reads.MarkUsed()
	if err := st.checkNeeds(ctx, *q); err != nil {
		return err
	}
	vm := haven.Order{VM: q.VM, Name: q.Name}
	starter := st.d.Starts.Starter(vm, q.XML, q.Details, st.orders.FirmwareKeys())
	err := starter.Prepare(ctx)
	if prepared, ok := starter.(interface{ Definition() []byte }); ok {
		q.XML = prepared.Definition()
	}
	if err == nil && q.Details.CheckDisks != nil {
		_, err = st.d.Revisions.CheckDisks(ctx, vm, q.XML, *q.Details.CheckDisks, st.d.foreignImages)
	}
	if errors.Is(err, vmrestart.ErrSuperseded) { // Replace the error, whose advice only suits a VM that waits for a restart.
		return fmt.Errorf("the storage has newer images than the VM's recorded disks; bring its host back, or run 'haven vm start %s' and follow its advice", plain.ShellQuote(q.Name))
	}
	return err
}

// define replaces whatever this host has of a VM. An old definition, its snapshots and its saved memory
// are set aside, so that none of them can be taken for the VM's current state (P10).
func (st *StoppedVMs) define(ctx context.Context, q peer.ReceiveRequest) error {
	xml, err := libvirt.Persistent(q.XML)
	if err != nil {
		return err
	}
	if err := st.d.Hypervisor.SetAside(ctx, q.VM); err != nil {
		return explainKept(err)
	}
	if err := st.d.Hypervisor.Define(ctx, xml); err != nil || q.History.Empty() {
		return err
	}
	if err = st.d.Histories.RestoreHistory(ctx, q.VM, q.History, true); err == nil {
		return nil
	}
	// The VM stays on its old host. With a second definition, "haven vm start" could not tell which to use.
	if undoErr := st.d.Hypervisor.SetAside(ctx, q.VM); undoErr != nil {
		return fmt.Errorf("cannot restore the VM's snapshot metadata: %w; its unused definition stays there: %w", err, undoErr)
	}
	return fmt.Errorf("cannot restore the VM's snapshot metadata: %w", err)
}

// explainKept words the refusal of a move to a host that cannot set the VM's old definition aside.
func explainKept(err error) error {
	if !errors.Is(err, libvirt.ErrKept) {
		return err
	}
	if e, ok := errors.AsType[*libvirt.Error](err); ok && e.Err != nil {
		err = e.Err
	}
	return fmt.Errorf("the VM's old definition there cannot be replaced safely: %w. Repeat the move after the repair, or choose another host", err)
}
