package libvirt

import (
	"cmp"
	"context"
	"fmt"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// AttachedDisks lists the disks that a VM runs with. The result is zero if the VM is not active here.
func (c *Client) AttachedDisks(ctx context.Context, id haven.VMID) (haven.AttachedDisks, error) {
	const op = "list attached disks"
	disks, err := call(ctx, c.slowCalls, op+" of "+string(id), func(_ context.Context, l *lv.Libvirt) (none haven.AttachedDisks, _ error) {
		d, err := LookupDomain(l, id)
		if lv.IsNotFound(err) {
			return none, nil
		}
		if err != nil || d.ID == -1 {
			return none, err
		}
		xml, err := readDomainXML(l, d, 0)
		if err != nil {
			return none, err
		}
		byAlias, err := disksByAlias(xml)
		return haven.AttachedDisks{Run: int(d.ID), ByAlias: byAlias}, err
	})
	return disks, WrapCallError(op, err)
}

func disksByAlias(xml string) (map[string]haven.AttachedDisk, error) {
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return nil, err
	}
	disks := map[string]haven.AttachedDisk{}
	for _, disk := range s.Root.Child("devices").All("disk") {
		if !domxml.RemovableDrive(disk) {
			source := disk.Child("source")
			disks[disk.Child("alias").Attr("name")] = haven.AttachedDisk{Target: domxml.TargetOf(disk), Path: cmp.Or(source.Attr("file"), source.Attr("dev"))}
		}
	}
	return disks, nil
}

// DiskRequests counts the successful requests to one disk, or to all disks if target is empty. Unlike
// libvirt's bulk statistics, it does not ask for the size of the image, whose storage may hang.
//
// A query to a hung QEMU occupies a worker of libvirtd even after its connection is closed. So while
// one is unanswered, no other VM is queried (P8). Calls must not overlap.
func (c *Client) DiskRequests(ctx context.Context, id haven.VMID, target string) (haven.DiskRequests, error) {
	const op = "count disk requests"
	counts, err := call(ctx, c.slowCalls, op+" of "+string(id), func(ctx context.Context, l *lv.Libvirt) (none haven.DiskRequests, _ error) {
		if earlier := c.pendingStatsDomain.Load(); earlier != nil {
			// libvirt answers with an error if that VM has stopped.
			if busy, err := monitorBusy(l, *earlier); busy || (err != nil && !FromLibvirt(err)) {
				return none, fmt.Errorf("%s has not answered an earlier query: %w", earlier.Name, haven.ErrUnavailable)
			}
		}
		d, err := LookupDomain(l, id)
		if err != nil {
			return none, err
		}
		busy, err := monitorBusy(l, d)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return none, err
		}
		if busy {
			return none, fmt.Errorf("%s is busy with another call: %w", d.Name, haven.ErrUnavailable)
		}
		c.pendingStatsDomain.Store(&d)
		reads, _, writes, _, _, err := l.DomainBlockStats(d, target)
		if err == nil || FromLibvirt(err) {
			c.pendingStatsDomain.CompareAndSwap(&d, nil)
		}
		return haven.DiskRequests{Reads: reads, Writes: writes}, err
	})
	return counts, WrapCallError(op, err)
}

// monitorBusy reports whether a call to the domain's QEMU would have to wait. It does not call QEMU.
func monitorBusy(l *lv.Libvirt, d lv.Domain) (bool, error) {
	state, err := readMonitorState(l, d)
	return err == nil && state.control != lv.DomainControlOk, err
}
