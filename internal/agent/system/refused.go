package system

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
)

// refusedDevice stands in for a device whose program this host does not allow. It fails every
// call, so the agent starts, the device's tests report the cause, and it never proves anything.
func refusedDevice(host haven.HostID, name string, d config.Device, why error) power.Device {
	key := string(host) + "/" + name
	dev := power.Device{Name: name, Key: key, Address: key, Driver: refusedDriver{why}, Storage: d.StorageOnly()}
	if c := d.Command; d.Driver == "command" {
		dev.Storage, dev.Chassis, dev.Completion, dev.OnAtBoot = c.Proves == config.ProvesStorage, c.ReportsHostPower(), c.OffCompletionTimeout(), c.UnfencesAtBoot()
	}
	return dev
}

type refusedDriver struct{ why error }

func (r refusedDriver) Power(context.Context) (fencing.Reading, error) {
	now := time.Now()
	return fencing.Reading{State: haven.PowerUnknown, Start: now, Finish: now}, r.why
}

func (r refusedDriver) Set(context.Context, haven.FenceAction, fencing.Permit) error { return r.why }

func (r refusedDriver) Identity(context.Context) (fencing.GUID, error) { return "", r.why }
