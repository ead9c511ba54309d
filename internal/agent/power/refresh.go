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
	// promptAnswer is the response time below which a device is not considered slow.
	promptAnswer = 2 * time.Second
)

// Refresh tests those devices of the hosts whose results are oldest, and returns within OperatorWait.
// It skips a device that refused the login, because further attempts could lock the account.
func (pw *Devices) Refresh(ctx context.Context, hosts []haven.HostID) {
	type due struct {
		Device
		last deviceTest
	}
	var all []due
	for _, id := range hosts {
		for _, dev := range pw.devicesOf(id) {
			last, tested := pw.tests.Get(dev.Key)
			refused := last.Failure != fencing.FailureNone && last.Failure != fencing.FailureUnreachable
			if tested && !refused && time.Since(latest(last.at, pw.Readings.Contacts.get(dev.Key).At)) >= freshFor {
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

func (pw *Devices) refresh(ctx context.Context, dev Device, last deviceTest) {
	if last.Failure != fencing.FailureNone { // A device that is known to be dead must not slow down every check.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, promptAnswer)
		defer cancel()
	}
	begun := time.Now()
	var w client.DeviceWord
	pw.readDevice(ctx, last.host, dev, &w)
	// A test that was cut short is not recorded, but a device that used to answer promptly has failed.
	if w.Failed != "" && time.Since(begun) >= answerTimeout && last.Reading.Finish.Sub(last.Reading.Start) < promptAnswer {
		pw.Readings.Contacts.failed(dev.Key, fmt.Errorf("%w: no answer within %s", fencing.ErrUnreachable, answerTimeout))
	}
}
