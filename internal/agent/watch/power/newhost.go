package power

import (
	"context"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/config"
)

// NewHostTest is the result of testing one device of a host that has not joined yet.
type NewHostTest struct {
	Name  string
	Power haven.PowerState // empty unless the device is the host's BMC and answered
	Err   error
}

// TestNewHost reads each fence device that next gives a host. It takes OperatorWait at most.
func (pw *Devices) TestNewHost(ctx context.Context, next *config.Config, secrets *config.Secrets, host haven.HostID) []NewHostTest {
	if pw.d.Build == nil {
		return nil
	}
	built, err := pw.d.Build(next, secrets, host)
	if err != nil {
		return []NewHostTest{{Name: "settings", Err: err}}
	}
	ctx, cancel := context.WithTimeout(ctx, OperatorWait)
	defer cancel()
	devices := built.testable(next.Hosts[host])
	tests := make([]NewHostTest, len(devices))
	var wg sync.WaitGroup
	for i, dev := range devices {
		wg.Go(func() {
			r := fencing.TestDevice(ctx, fencing.Device{Host: host, Key: dev.Key, Driver: pw.testQueue.requestedDriver(dev, pw.Readings.Gate.Read(dev.Key, dev.Driver))}, true)
			if tests[i] = (NewHostTest{Name: dev.Name, Err: pw.candidateProblem(dev, r)}); dev.Chassis && r.Err == nil {
				tests[i].Power = r.Reading.State
			}
		})
	}
	wg.Wait()
	pw.d.Tasks.Go(func() { closeSessions(devices) })
	return tests
}
