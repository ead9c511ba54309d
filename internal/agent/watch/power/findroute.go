package power

import (
	"context"
	"errors"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// routeTries is how many delegates one search asks.
const routeTries = 4

// findRoute looks for a delegate that reaches a device whose test got no answer, and repeats the test
// through it. Otherwise each further test, or a fence, would spend a whole timeout on each delegate.
func (pw *Devices) findRoute(ctx context.Context, host haven.HostID, key string) {
	devices := pw.devicesOf(host)
	i := slices.IndexFunc(devices, func(d Device) bool { return d.Key == key })
	var asked []haven.HostID
	for i >= 0 && len(asked) < routeTries && !pw.d.Suspects(host) { // A fence may need a suspect's device.
		delegate := pw.delegateAmong(host, pw.Relays.route(key), func(id haven.HostID) bool { return !slices.Contains(asked, id) })
		if delegate == "" {
			return
		}
		asked = append(asked, delegate)
		ask, cancel := context.WithTimeout(ctx, slowAnswerThreshold)
		_, err := Relayed{Devices: pw, Host: host, Dev: devices[i]}.CallDelegate(ask, delegate, peer.PowerRequest{})
		cancel()
		if err == nil {
			pw.Relays.recordAttempt(key, delegate, true)
			pw.readDevice(ctx, host, devices[i], &client.DeviceStatus{})
		}
		if !errors.Is(err, fencing.ErrUnreachable) {
			return // More logins after a refusal could lock the account.
		}
	}
}
