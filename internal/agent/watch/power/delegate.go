package power

import (
	"context"
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/api/peer"
)

// ServePower reads or commands a fence device on behalf of another agent.
func (pw *Devices) ServePower(ctx context.Context, from haven.HostID, q peer.PowerRequest) (peer.PowerAnswer, error) {
	dev, ok := pw.directDevice(q.Host, q.Device)
	switch {
	case !ok:
		return peer.PowerAnswer{}, fmt.Errorf("device %s of %s: %w", q.Device, q.Host, haven.ErrNotFound)
	case q.Target != "" && q.Target != dev.target:
		return peer.PowerAnswer{}, fmt.Errorf("device %s of %s has different settings on %s: %w", q.Device, q.Host, pw.d.Host, haven.ErrUnavailable)
	case q.Host == pw.d.Host:
		return peer.PowerAnswer{}, fmt.Errorf("device of %s: a host does not fence itself: %w", q.Host, haven.ErrUnavailable)
	case !pw.d.Reliable():
		return peer.PowerAnswer{}, fmt.Errorf("this agent cannot verify its own network and storage connections: %w", haven.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, min(q.Limit.Duration(), dev.SessionLimit()))
	defer cancel()
	var answer peer.PowerAnswer
	var err error
	switch {
	case q.Action != "":
		err = pw.sendForMaster(ctx, from, dev, q)
	case q.Parts:
		answer, err = pw.serveSensorStep(ctx, q.Host, dev)
	case q.Identity:
		var id fencing.GUID
		id, err = pw.Readings.Gate.Read(pw.delegateLane(dev), dev.Driver).Identity(ctx)
		answer.GUID = string(id)
	default:
		var r fencing.Reading
		pw.holdForMaster(from, q.Host, dev)
		r, err = pw.Readings.Gate.Read(pw.delegateLane(dev), dev.Driver).Power(ctx)
		answer.State, answer.GUID, answer.Restore = r.State, string(r.GUID), string(r.Restore)
	}
	if err != nil {
		answer = failedPower(err)
	}
	return answer, nil
}

// delegateLane returns the key under which a call for another agent queues at the gate, which allows one
// call per key at a time. Normally that is the device's key. But while this agent relays its own calls
// through another agent, a separate key is used: relayed calls do not occupy the device from here, and
// queueing behind them could deadlock two agents that relay through each other.
func (pw *Devices) delegateLane(dev Device) string {
	if pw.Relays.route(dev.Key).relayed {
		return dev.Key + " as a delegate"
	}
	return dev.Key
}

// sendForMaster sends a power command on behalf of the master. Just before sending, it asks the master whether the
// command is still permitted.
func (pw *Devices) sendForMaster(ctx context.Context, from haven.HostID, dev Device, q peer.PowerRequest) error {
	if q.Action != haven.ActionOff && q.Action != haven.ActionOn && q.Action != haven.ActionBlink {
		return fmt.Errorf("%w: action %q", fencing.ErrUnsupported, q.Action)
	}
	if q.Action == haven.ActionOn && dev.OnAtBoot {
		return fencing.ErrOnAtBoot
	}
	if q.Action == haven.ActionOff && dev.Completion > 0 {
		return fmt.Errorf("%w: an off command that must complete is not run for another agent", fencing.ErrUnsupported)
	}
	if err := CheckLight(q.Action, q.Light); err != nil {
		return fmt.Errorf("%w: %w", fencing.ErrUnsupported, err)
	}
	if master, ok := pw.d.Consensus.Master(); !ok || master != from {
		return fmt.Errorf("%w: %s is not the master", fencing.ErrNotPermitted, from)
	}
	if err := pw.d.Executor.See(q.Term); err != nil {
		return fmt.Errorf("%w: %w", fencing.ErrNotPermitted, err)
	}
	pw.d.Log.WarnContext(ctx, "sending a power command on behalf of the master", "from", from, "host", q.Host, "device", dev.Name, "action", q.Action)
	driver, permit := pw.Readings.Gate.Fence(pw.delegateLane(dev), dev.Driver), pw.PermitOf(from, q.Permit)
	if length := LightLength(q.Light); length != nil {
		return fencing.Light(ctx, driver, *length, permit)
	}
	return driver.Set(fencing.ExpectDevice(ctx, fencing.GUID(q.GUID)), q.Action, permit)
}

// PermitOf returns a permit that asks the master whether the command may be sent. The master verifies its
// leadership as it answers. An answer that took longer than a lease is stale, and the request is repeated
// (P3).
func (pw *Devices) PermitOf(master haven.HostID, name string) fencing.Permit {
	return func(ctx context.Context) error {
		for ctx.Err() == nil {
			asked := pw.d.Boottime()
			answer, err := pw.d.Peers.Permit.Call(ctx, master, peer.PermitRequest{Permit: name})
			if err != nil {
				return fmt.Errorf("ask %s for permission: %w", master, err)
			}
			if !answer.Valid {
				return fmt.Errorf("%s refused permission: %s", master, answer.Why)
			}
			if pw.d.Boottime()-asked <= pw.d.Config.Current().Raft.Lease {
				return nil
			}
		}
		return fmt.Errorf("ask %s for permission: %w", master, ctx.Err())
	}
}

// failedPower returns the answer for a failed call. If the requester's time limit ends the call, neither the driver nor
// the gate gives the error a kind. For the requester, the device has then not answered.
func failedPower(err error) peer.PowerAnswer {
	if errors.Is(err, context.DeadlineExceeded) && fencing.FailureOf(err) == fencing.FailureOther {
		err = fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
	}
	return peer.PowerAnswer{Failed: string(fencing.FailureOf(err)), Detail: err.Error(), NewPin: fencing.PresentedPin(err)}
}

// directDevice returns a device with its direct driver.
func (pw *Devices) directDevice(host haven.HostID, key string) (Device, bool) {
	for _, dev := range pw.Direct(host).All() {
		if dev.Key == key {
			return dev, true
		}
	}
	return Device{}, false
}
