package libvirt

import (
	"context"
	"errors"
	"fmt"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// MigrationSocketName returns a file name for a VM's migration socket. libvirt's AppArmor profile
// lets that VM's QEMU, and no other, use such a file in any directory below /run/libvirt.
func (c *Client) MigrationSocketName(ctx context.Context, id haven.VMID) (string, error) {
	const op = "look up VM"
	d, err := call(ctx, c.migrationControlConns, op+" "+string(id), func(_ context.Context, l *lv.Libvirt) (lv.Domain, error) {
		return LookupDomain(l, id)
	})
	return "m.tunnelmigrate.dest." + d.Name, WrapCallError(op, err)
}

// QEMUUser returns the user that QEMU runs as, unless a VM's definition names another.
func (c *Client) QEMUUser(ctx context.Context) (uid int, err error) {
	const op = "read QEMU's user"
	text, err := call(ctx, c.migrationControlConns, op, func(_ context.Context, l *lv.Libvirt) (string, error) {
		return l.ConnectGetCapabilities()
	})
	if err != nil {
		return 0, WrapCallError(op, err)
	}
	var caps libvirtxml.Caps
	if err := caps.Unmarshal(text); err != nil {
		return 0, &Error{Op: op, Kind: ErrFailed, Err: err}
	}
	for _, model := range caps.Host.SecModel {
		for _, label := range model.Labels {
			if _, err := fmt.Sscanf(label.Value, "+%d:", &uid); err == nil && model.Name == "dac" {
				return uid, nil
			}
		}
	}
	return 0, &Error{Op: op, Kind: ErrFailed, Err: errors.New("libvirt's capabilities do not name it")}
}
