package power

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

const (
	// keepAliveEvery is well below the time after which BMCs drop an idle session: 60 s by the standard, 30 s in
	// some firmware.
	keepAliveEvery = 15 * time.Second
	// holdFor is how long a session stays open once keep-alives stop, for example because this agent is no
	// longer the master. It is long enough to miss one keep-alive, as happens during a new login.
	holdFor = 2*keepAliveEvery + 5*time.Second
)

// holder is a driver that can hold a session open; see ipmi.Driver.Hold.
type holder interface {
	Hold(length time.Duration) bool
}

// heldDevice is a device whose session the master may hold.
type heldDevice struct {
	Device
	holder
	host haven.HostID
	busy atomic.Bool
}

// RunSessions keeps a session open to each BMC whose login is slow, so that the power state of a failed host
// can be read without logging in first. Only the master does this, because a BMC may allow fewer sessions
// than the cluster has voters.
func (pw *Devices) RunSessions(ctx context.Context) {
	wanted := func(host haven.HostID) bool { return pw.d.Consensus.IsMaster() && !pw.d.Suspects(host) }
	config.Follow(ctx, pw.watchRevisions, func(ctx context.Context, _ map[haven.HostID]uint64) { pw.holdSessions(ctx, wanted) })
}

// watchRevisions lets config.Follow restart a loop when the devices change.
func (pw *Devices) watchRevisions() (map[haven.HostID]uint64, <-chan struct{}) {
	changed := pw.Changed()
	return pw.Revisions(), changed
}

// holdSessions sends keep-alives to the devices of the hosts that are wanted, until ctx ends. A suspect needs
// none: it is read anyway, and a keep-alive would delay those readings.
func (pw *Devices) holdSessions(ctx context.Context, wanted func(haven.HostID) bool) {
	var devices []*heldDevice
	for host, set := range pw.current().hosts {
		for _, d := range slices.Concat(set.relayed.Levels...) {
			if h, ok := d.Sessions.(holder); ok && host != pw.d.Host {
				devices = append(devices, &heldDevice{Device: d, holder: h, host: host})
			}
		}
	}
	if len(devices) == 0 {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	tick := time.NewTicker(keepAliveEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, d := range devices {
			if !d.busy.Load() && wanted(d.host) && pw.needsKeepAlive(d) {
				d.busy.Store(true)
				wg.Go(func() { pw.keepAlive(ctx, d) })
			}
		}
	}
}

// needsKeepAlive extends the hold on a device's session, and reports whether there is one. If the device is
// reached through a delegate, the delegate holds the session.
func (pw *Devices) needsKeepAlive(d *heldDevice) bool {
	if route := pw.Relays.route(d.Key); route.relayed {
		return route.slow
	}
	return d.Hold(holdFor)
}

// holdForMaster holds the session of a slow device that the master reads through this agent. A suspect's is left
// alone, because a hold may start a new login.
func (pw *Devices) holdForMaster(from, host haven.HostID, dev Device) {
	if h, ok := dev.Sessions.(holder); ok && !pw.d.Suspects(host) {
		if master, known := pw.d.Consensus.Master(); known && master == from {
			h.Hold(holdFor)
		}
	}
}

// keepAlive reads a device to keep its session open. Failures are left to the device's next test to report.
func (pw *Devices) keepAlive(ctx context.Context, d *heldDevice) {
	defer d.busy.Store(false)
	limited, cancel := context.WithTimeout(ctx, d.SessionLimit())
	defer cancel()
	if _, err := pw.Readings.Gate.Read(d.Key, d.Driver).Power(limited); err != nil {
		pw.d.Log.DebugContext(ctx, "BMC keep-alive failed", "host", d.host, "device", d.Name, "error", err)
	}
}

// CloseSessions closes the sessions that the devices' drivers keep, side by side.
func CloseSessions(fences map[haven.HostID][][]Device) {
	var all []Device
	for _, levels := range fences {
		all = append(all, slices.Concat(levels...)...)
	}
	closeSessions(all)
}

// Close closes the sessions of all devices, once nothing uses them any more.
func (pw *Devices) Close() { closeSessions(pw.allDevices()) }

func closeSessions(devices []Device) {
	var wg sync.WaitGroup
	for _, d := range devices {
		if d.Sessions != nil {
			wg.Go(func() { _ = d.Sessions.Close() })
		}
	}
	wg.Wait()
}
