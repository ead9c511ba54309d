package libvirt

import (
	"context"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// Shutdown asks the guest to shut down, and does not wait for it. It succeeds if the VM is inactive or
// does not exist.
func (c *Client) Shutdown(ctx context.Context, id haven.VMID) error {
	const op = "shut down VM"
	sent, err := c.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := activeDomain(l, id)
		if err != nil || d == nil || !send() {
			return err
		}
		return l.DomainShutdownFlags(*d, lv.DomainShutdownDefault)
	})
	return classifyChangeError(op, sent, err)
}

// Stop asks the guest to shut down if graceful is set, and otherwise destroys the VM. It succeeds if
// the VM is inactive or does not exist. Use Gone or the inventory to confirm that it has stopped.
func (h Hypervisor) Stop(ctx context.Context, id haven.VMID, graceful bool) error {
	if graceful {
		return h.Shutdown(ctx, id)
	}
	const op = "destroy VM"
	sent, err := h.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := activeDomain(l, id)
		if err != nil || d == nil || !send() {
			return err
		}
		return l.DomainDestroyFlags(*d, lv.DomainDestroyDefault)
	})
	return classifyChangeError(op, sent, err)
}

// activeDomain looks up a domain. It returns nil if the domain is inactive or does not exist.
func activeDomain(l *lv.Libvirt, id haven.VMID) (*lv.Domain, error) {
	d, err := LookupDomain(l, id)
	if lv.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	active, err := l.DomainIsActive(d)
	if err != nil || active == 0 {
		return nil, err
	}
	return &d, nil
}
