package vms

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// ServeReboot asks a guest to reboot, for an operator. The checks for a hung guest go on: a guest that reboots
// disconnects its agent, and one that hangs ignores the request.
func (rs *Responses) ServeReboot(ctx context.Context, from haven.HostID, q peer.RebootRequest) (peer.None, error) {
	if err := rs.migrations.checkRequest(from, q.Boot, q.Term); err != nil {
		return peer.None{}, err
	}
	if err := rs.definitions.refuseManaged(q.VM); err != nil {
		return peer.None{}, err
	}
	if rs.migrations.outgoing.isShuttingDown(q.VM) { // libvirt would turn that shutdown into the reboot.
		return peer.None{}, api.Refused("it is being shut down for planned work")
	}
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	rs.d.ExpectReboot(q.VM)
	err := rs.d.Remediator.Reboot(ctx, q.VM)
	if err != nil && !errors.Is(err, libvirt.ErrOutcomeUnknown) {
		return peer.None{}, api.Refused("%s", err)
	}
	return peer.None{}, err
}
