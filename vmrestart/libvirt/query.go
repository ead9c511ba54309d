package libvirt

import (
	"cmp"
	"context"
	"fmt"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// activeDefinition returns the live definition of a VM, or nil if the VM is not active here.
func (c *Client) activeDefinition(ctx context.Context, id haven.VMID) (*libvirtxml.Domain, error) {
	const op = "read live definition"
	text, err := call(ctx, c.slowCalls, op, func(_ context.Context, l *lv.Libvirt) (string, error) {
		d, err := lookup(l, id)
		if err != nil || d.ID < 0 {
			return "", err
		}
		return l.DomainGetXMLDesc(d, 0)
	})
	if lv.IsNotFound(err) || (err == nil && text == "") {
		return nil, nil
	} else if err != nil {
		return nil, wrapCallError(op, err)
	}
	var d libvirtxml.Domain
	if err := d.Unmarshal(text); err != nil {
		return nil, fmt.Errorf("parse live definition: %w", err)
	}
	d.Devices = cmp.Or(d.Devices, &libvirtxml.DomainDeviceList{})
	d.OS = cmp.Or(d.OS, &libvirtxml.DomainOS{})
	return &d, nil
}

// migratableDefinition returns the definition that a migration sends to its target.
func (c *Client) migratableDefinition(ctx context.Context, id haven.VMID) (string, error) {
	const op = "read live definition"
	xml, err := call(ctx, c.slowCalls, op, func(_ context.Context, l *lv.Libvirt) (string, error) {
		d, err := lookup(l, id)
		if err != nil {
			return "", err
		}
		return l.DomainGetXMLDesc(d, lv.DomainXMLMigratable)
	})
	return xml, wrapCallError(op, err)
}
