package system

import (
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/fencing/scsi"
	"github.com/haven-ha/haven/internal/config"
)

// verifyReservations wraps the driver of fence_scsi or fence_mpath, so that Haven reads the SCSI
// reservations itself. The status that those agents report does not prove that a host is cut off. Any
// other driver is returned unchanged.
func (r Real) verifyReservations(c config.Command, agent fencing.Driver) (fencing.Driver, error) {
	reservation, ok := c.Reservation()
	if !ok {
		return agent, nil
	}
	persist, err := command.NewTool(r.FenceLauncher, reservation.Reader, c.RunTimeout, 1)
	if err != nil {
		return nil, err
	}
	blockdev, err := command.NewTool(r.FenceLauncher, "/sbin/blockdev", c.RunTimeout, 1)
	if err != nil {
		return nil, err
	}
	return scsi.New(scsi.Config{Agent: agent, Persist: persist, Blockdev: blockdev, Devices: reservation.Devices, Key: reservation.Key})
}
