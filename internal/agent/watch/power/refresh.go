package power

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
)

const (
	// freshFor is how long a device test counts as fresh. It limits the load that checks put on a BMC.
	freshFor = 10 * time.Second
	// refreshAtOnce is how many devices one refresh tests.
	refreshAtOnce = 32
	// slowAnswerThreshold is the response time below which a device is not considered slow.
	slowAnswerThreshold = 2 * time.Second
)

// Refresh tests those devices of the hosts whose results are oldest, and returns within OperatorWait.
// It skips slow devices, and those that refused the login, because further attempts could lock the account.
func (pw *Devices) Refresh(ctx context.Context, hosts []haven.HostID) {
	pw.refreshIf(ctx, hosts, func(deviceTest) bool { return true })
}

// RefreshUnreachable is Refresh for the devices that did not answer their last test, or a later request.
// However often it is called, it tests a device at most three times between two regular tests.
func (pw *Devices) RefreshUnreachable(ctx context.Context, hosts []haven.HostID) {
	pause := max(freshFor, pw.d.Config.Current().Fencing.CheckInterval/3)
	pw.refreshIf(ctx, hosts, func(last deviceTest) bool {
		return last.Failure == fencing.FailureUnreachable && time.Since(last.refreshedAt) >= pause
	})
}

func (pw *Devices) refreshIf(ctx context.Context, hosts []haven.HostID, wanted func(deviceTest) bool) {
	type due struct {
		Device
		last deviceTest
	}
	var all []due
	for _, id := range hosts {
		for _, dev := range pw.devicesOf(id) {
			last, tested := pw.tests.Get(dev.Key)
			slow := last.Failure == fencing.FailureNone && last.Reading.Finish.Sub(last.Reading.Start) >= slowAnswerThreshold
			contact := pw.Readings.Contacts.get(dev.Key)
			if last.Failure == fencing.FailureNone && contact.err != nil && contact.At.After(last.at) { // The status shows that failure.
				last.Failure = fencing.FailureOf(contact.err)
			}
			mayRepeat := tested && !slow && !IsAccountRefused(last.Failure)
			if mayRepeat && wanted(last) && time.Since(latest(last.at, contact.At)) >= freshFor {
				all = append(all, due{dev, last})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b due) int { return a.last.at.Compare(b.last.at) })
	var wg sync.WaitGroup
	for _, d := range all[:min(len(all), refreshAtOnce)] {
		wg.Go(func() { pw.refresh(ctx, d.Device, d.last) })
	}
	wg.Wait()
}

// IsAccountRefused reports whether a device rejected the account.
func IsAccountRefused(f fencing.Failure) bool {
	return f == fencing.FailureAuth || f == fencing.FailurePrivilege
}

func (pw *Devices) refresh(caller context.Context, dev Device, last deviceTest) {
	// Turn the caller's deadline into a cancellation. Relayed would take an expired deadline for a failure of
	// the route to the device.
	ctx, cancel := context.WithCancel(context.WithoutCancel(caller))
	defer cancel()
	defer context.AfterFunc(caller, cancel)()
	if last.Failure != fencing.FailureNone { // A device that is known to be dead must not slow down every check.
		defer time.AfterFunc(slowAnswerThreshold, cancel).Stop()
	}
	begun := time.Now()
	var w client.DeviceStatus
	pw.readDevice(ctx, last.host, dev, &w)
	pw.tests.noteRefresh(dev.Key, begun)
	// readDevice does not record a test that was cut short. But this device used to answer promptly, so such a
	// long silence is recorded as a failure.
	if w.Failed != "" && time.Since(begun) >= answerTimeout {
		pw.Readings.Contacts.recordFailure(dev.Key, fmt.Errorf("%w: no answer within %s", fencing.ErrUnreachable, answerTimeout))
	}
}
