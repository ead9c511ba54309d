package libvirt

import (
	"context"
	"errors"
	"fmt"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// Reboot asks the guest to reboot, through its agent or else with the power button, and does not wait for it. It
// returns haven.ErrNotFound if the VM is not active. It refuses a VM that libvirt would shut down instead.
func (c *Client) Reboot(ctx context.Context, id haven.VMID) error {
	const op = "reboot VM"
	sent, err := c.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := activeDomain(l, id)
		if err != nil {
			return err
		}
		if d == nil {
			return &Error{Op: op, Kind: haven.ErrNotFound, Err: errors.New("it is not active")}
		}
		xml, err := readDomainXML(l, *d, 0)
		if err != nil {
			return err
		}
		if err := CheckSurvivesReboot([]byte(xml)); err != nil || !send() {
			return err
		}
		return l.DomainReboot(*d, lv.DomainRebootDefault)
	})
	return classifyChangeError(op, sent, err)
}

// CheckSurvivesReboot returns an error if a VM with this definition ends when its guest reboots.
func CheckSurvivesReboot(xml []byte) error {
	var vm libvirtxml.Domain
	if err := vm.Unmarshal(string(xml)); err != nil {
		return fmt.Errorf("read its definition: %w", err)
	}
	if vm.OnReboot == "destroy" || vm.OnReboot == "preserve" {
		return fmt.Errorf("its definition has <on_reboot>%s</on_reboot>, so it would stay off; shut it down and start it instead", vm.OnReboot)
	}
	return nil
}
