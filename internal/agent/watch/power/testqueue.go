package power

import (
	"context"
	"fmt"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// testQueue limits how many fence device tests this agent runs concurrently against one SSH server, because
// sshd starts to drop connections at ten unfinished logins. Real fencing commands bypass the queue.
type testQueue struct{ slots sync.Map }

// testKind selects one of a server's two queues, so that a request does not wait for a round of periodic tests.
type testKind int

const (
	backgroundTests testKind = iota
	requestedTests
)

// atOnce returns how many tests may run. Every voter runs background tests, but only one agent serves a
// request, so five voters make nine logins at most.
func (k testKind) atOnce() int {
	if k == requestedTests {
		return 4
	}
	return 1
}

// enter waits for a free slot in the server's queue, and returns the function that releases it. The wait is
// bounded because every test has a timeout. If server is "", it returns at once.
func (q *testQueue) enter(ctx context.Context, server string, kind testKind) (leave func(), _ error) {
	if server == "" {
		return func() {}, nil
	}
	type key struct {
		server string
		kind   testKind
	}
	stored, _ := q.slots.LoadOrStore(key{server, kind}, make(chan struct{}, kind.atOnce()))
	slot, _ := stored.(chan struct{})
	select {
	case slot <- struct{}{}:
		return func() { <-slot }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for other tests at %s: %w: %w", server, fencing.ErrOursIsAtIt, ctx.Err())
	}
}

// backgroundDriver returns a device's driver for periodic tests. It does not hold the gate while it waits.
func (q *testQueue) backgroundDriver(gate *fencing.Gate, dev Device) fencing.Driver {
	return q.wrap(dev, gate.Read(dev.Key, dev.Driver), backgroundTests)
}

// requestedDriver wraps a device's driver for a test that an operator waits for.
func (q *testQueue) requestedDriver(dev Device, driver fencing.Driver) fencing.Driver {
	return q.wrap(dev, driver, requestedTests)
}

func (q *testQueue) wrap(dev Device, driver fencing.Driver, kind testKind) fencing.Driver {
	if dev.Server == "" {
		return driver
	}
	return queuedDriver{driver, q, dev.Server, kind}
}

type queuedDriver struct {
	fencing.Driver
	queue  *testQueue
	server string
	kind   testKind
}

func (d queuedDriver) Power(ctx context.Context) (fencing.Reading, error) {
	leave, err := d.queue.enter(ctx, d.server, d.kind)
	if err != nil {
		return fencing.Reading{State: haven.PowerUnknown}, err
	}
	defer leave()
	return d.Driver.Power(ctx)
}
