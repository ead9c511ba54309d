package power

import (
	"cmp"
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// Device is one fence device of a host. Devices with the same key are the same device, which takes one
// session at a time.
type Device struct {
	Name    string
	Key     string
	Address string
	Driver  fencing.Driver
	// Server names the SSH server that the devices of several hosts log in to, if any; see testQueue.
	Server string
	// Storage means that off cuts the host off from its storage. That is a separate kind of proof, and no
	// evidence about power.
	Storage bool
	// Session bounds one call of the driver; zero for the fence policy's bound.
	Session time.Duration
	// Chassis means that it reports the power of the host itself, as a BMC does, and not
	// that of an outlet.
	Chassis bool
	// Completion is nonzero for a device whose reported power state is no evidence. Only an "off" command that
	// runs to completion proves that the host is off, and Completion is the timeout of that command.
	Completion time.Duration
	// OnAtBoot means that only the host itself may switch it on, when it boots.
	OnAtBoot bool
	// Verifies means that a command succeeds only when the driver has verified its effect.
	Verifies bool
	// Refreshes means that the host must run its driver's Refresh after the master has switched it on.
	Refreshes bool
	// ChecksAddress means that its test fails if the testing host reaches the storage from an unlisted address.
	ChecksAddress bool
	// Sessions closes the session that the driver keeps between calls; nil if it keeps none.
	Sessions io.Closer

	fingerprint string         // of a device of fencing.storage; see ledger.TrustStorage
	covers      haven.Coverage // of a device of fencing.storage
	target      string         // see targetOf
	retired     *atomic.Bool   // shared by all drivers that were built for one target
	driverID    *byte          // its address identifies the driver
}

// reportsPower reports whether the device's status is evidence about the host's power.
func (d Device) reportsPower() bool { return !d.Storage && d.Completion == 0 }

// SessionLimit is how long one call of the device's driver may take.
func (d Device) SessionLimit() time.Duration {
	return cmp.Or(d.Session, fencing.DefaultPolicy().Session)
}

// allDevices lists the devices of all hosts.
func (pw *Devices) allDevices() []Device {
	var all []Device
	for _, h := range pw.current().hosts {
		all = append(all, h.relayed.All()...)
	}
	return all
}

// devicesOf lists the devices of a host: those of its levels, then those of fencing.storage.
func (pw *Devices) devicesOf(host haven.HostID) []Device {
	return pw.current().hosts[host].relayed.All()
}

// DeviceKeys lists the devices of a host.
func (pw *Devices) DeviceKeys(host haven.HostID) []string {
	return pw.Readings.layout.Load().keys[host]
}

// FenceDriver returns a device's driver with priority over background readings.
func (pw *Devices) FenceDriver(dev Device) fencing.Driver {
	return observedDriver{
		dev:    dev,
		Driver: pw.Readings.Gate.Fence(dev.Key, dev.Driver),
		answered: func(r fencing.Reading) {
			pw.Readings.Contacts.recordAnswer(dev.Key, r)
			pw.Readings.recordGUID(dev.Key, r.GUID)
		},
		asked:  func() { pw.Readings.Contacts.recordRequest(dev.Key) },
		failed: func(err error) { pw.Readings.Contacts.recordFailure(dev.Key, err) },
	}
}

// observedDriver wraps a driver and records the device's identity from each answer, also during a fence: the next
// command might otherwise reach the wrong BMC (P2).
type observedDriver struct {
	fencing.Driver
	dev      Device
	answered func(fencing.Reading)
	asked    func()
	failed   func(error)
}

func (d observedDriver) Power(ctx context.Context) (fencing.Reading, error) {
	d.asked()
	r, err := d.Driver.Power(ctx)
	if d.dev.Replaced() {
		return fencing.Reading{State: haven.PowerUnknown, Start: r.Start, Finish: r.Finish}, ErrReplaced
	}
	if err == nil {
		d.answered(r)
	} else {
		d.failed(err)
	}
	return r, err
}

func (d observedDriver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	return d.Driver.Set(ctx, action, d.dev.unlessReplaced(permit))
}

func (d observedDriver) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	return fencing.Light(ctx, d.Driver, length, permit)
}

// ExamineDriver calls Examine if the driver implements it. Wrappers use it so that they do not hide this
// optional method.
func ExamineDriver(ctx context.Context, d fencing.Driver) error {
	if e, ok := d.(fencing.Examiner); ok {
		return e.Examine(ctx)
	}
	return nil
}

// DrainDriver waits until this host's kernel has no write left for a driver's storage, if the driver
// can tell. Wrappers use it so that they do not hide this optional method.
func DrainDriver(ctx context.Context, d fencing.Driver) error {
	if drainer, ok := d.(interface{ Drain(context.Context) error }); ok {
		return drainer.Drain(ctx)
	}
	return nil
}
