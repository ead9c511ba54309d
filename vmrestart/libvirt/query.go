package libvirt

import (
	"cmp"
	"context"
	"fmt"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// Query runs a read-only call that may take long. It returns when ctx ends, while fn keeps its connection
// until libvirtd answers. op names the call in messages. For the storage driver, use [QueryStorage].
func Query[T any](ctx context.Context, c *Client, op string, fn func(context.Context, *lv.Libvirt) (T, error)) (T, error) {
	return call(ctx, c.slowCalls, op, fn)
}

// ActiveDefinition returns the live definition of a VM, or nil if the VM is not active here.
func (c *Client) ActiveDefinition(ctx context.Context, id haven.VMID) (*libvirtxml.Domain, error) {
	const op = "read live definition"
	text, err := call(ctx, c.slowCalls, op, func(_ context.Context, l *lv.Libvirt) (string, error) {
		d, err := LookupDomain(l, id)
		if err != nil || d.ID < 0 {
			return "", err
		}
		return readDomainXML(l, d, 0)
	})
	if lv.IsNotFound(err) || (err == nil && text == "") {
		return nil, nil
	} else if err != nil {
		return nil, WrapCallError(op, err)
	}
	var d libvirtxml.Domain
	if err := d.Unmarshal(text); err != nil {
		return nil, fmt.Errorf("parse live definition: %w", err)
	}
	d.Devices = cmp.Or(d.Devices, &libvirtxml.DomainDeviceList{})
	d.OS = cmp.Or(d.OS, &libvirtxml.DomainOS{})
	return &d, nil
}

// MigratableDefinition returns the definition that a migration sends to its target.
func (c *Client) MigratableDefinition(ctx context.Context, id haven.VMID) (string, error) {
	const op = "read live definition"
	xml, err := call(ctx, c.slowCalls, op, func(_ context.Context, l *lv.Libvirt) (string, error) {
		d, err := LookupDomain(l, id)
		if err != nil {
			return "", err
		}
		return readDomainXML(l, d, lv.DomainXMLMigratable)
	})
	return xml, WrapCallError(op, err)
}
