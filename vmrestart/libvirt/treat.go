package libvirt

import (
	"context"
	"errors"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// Reset performs a hard reset of a VM, and resumes it if it was paused. It returns haven.ErrNotFound
// if the VM is not active.
func (c *Client) Reset(ctx context.Context, id haven.VMID) error {
	const op = "reset VM"
	sent, err := c.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := activeDomain(l, id)
		if err != nil {
			return err
		}
		if d == nil {
			return &Error{Op: op, Kind: haven.ErrNotFound, Err: errors.New("it is not active")}
		}
		if !send() {
			return nil
		}
		if err := l.DomainReset(*d, 0); err != nil {
			return err
		}
		state, _, err := l.DomainGetState(*d, 0)
		if err != nil || lv.DomainState(state) != lv.DomainPaused {
			return err
		}
		return l.DomainResume(*d)
	})
	return classifyChangeError(op, sent, err)
}
