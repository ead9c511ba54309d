package libvirt

import (
	"context"
	"errors"
	"slices"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// LookUp returns the part of an inventory that is about one VM, with only its name and state. Unlike a list, it does
// not wait for the hook of another VM. With an error the result is incomplete, but has what could be read.
func (c *Client) LookUp(ctx context.Context, id haven.VMID) (haven.Inventory, error) {
	const op = "look up VM"
	inv := haven.Inventory{Host: c.opts.Host, Boot: c.opts.Boot}
	c.mu.Lock()
	_, starting := c.starting[id]
	c.mu.Unlock()
	if starting {
		return inv, &Error{Op: op, Kind: ErrOutcomeUnknown, Err: errors.New("a start or migration of it has not ended")}
	}
	vms, domErr := call(ctx, c.lookups, "read state of "+string(id), func(_ context.Context, l *lv.Libvirt) ([]haven.VMInfo, error) {
		vm, err := c.lookUpDomain(l, id)
		if lv.IsNotFound(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		return []haven.VMInfo{vm}, nil
	})
	inv.VMs = vms
	processes, procErr := c.procs.Scan(c.scanContext(ctx))
	if slices.Contains(processes, id) {
		inv.Processes = []haven.VMID{id}
	}
	if err := errors.Join(domErr, procErr); err != nil {
		return inv, &Error{Op: op, Kind: haven.ErrUnavailable, Err: err}
	}
	inv.Complete = true
	return inv, nil
}

func (c *Client) lookUpDomain(l *lv.Libvirt, id haven.VMID) (haven.VMInfo, error) {
	d, err := LookupDomain(l, id)
	if err != nil {
		return haven.VMInfo{}, err
	}
	state, reason, err := l.DomainGetState(d, 0)
	if err != nil {
		return haven.VMInfo{}, err
	}
	vm := haven.VMInfo{ID: id, Name: d.Name}
	vm.State, vm.Reason = stateOf(lv.DomainState(state), reason, d.ID != -1)
	c.stopReasonFromLog(&vm)
	return vm, nil
}

// Gone reports whether the VM is gone from this host (P1). It returns Yes if libvirt has the VM shut
// off or not at all, and no process has its UUID. It returns No if libvirt or the process table shows
// it as active, and otherwise Unknown with an error.
func (c *Client) Gone(ctx context.Context, id haven.VMID) (haven.Tri, error) {
	inv, err := c.LookUp(ctx, id)
	switch has := inv.Has(id); {
	case has == haven.Yes:
		return haven.No, nil
	case has == haven.No:
		return haven.Yes, nil
	case err == nil:
		err = &Error{Op: "find out whether the VM is gone", Kind: ErrFailed, Err: errors.New("libvirt returned no state")}
	}
	return haven.Unknown, err
}
