package fencing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// readersMax bounds the readings that wait for one device.
const readersMax = 4

var errPreempted = fmt.Errorf("%w: %w: the power reading was interrupted for fencing", ErrBusy, ErrOursIsAtIt)

// Gate allows one session at a time to each device: small BMCs have at most four sessions, and some hang
// under load. Fencing goes before queued readings and cancels one in progress, so it waits only for the
// driver to end a session. Sensors come last: see ReadParts.
type Gate struct {
	mu    sync.Mutex
	lanes map[string]*lane
}

type lane struct {
	preempt context.CancelCauseFunc // of the reading that holds it, or nil
	sensors bool                    // that reading is one of sensors, which any other call cancels
	fences  []chan struct{}
	reads   []chan struct{}
}

// NewGate makes a gate.
func NewGate() *Gate { return &Gate{lanes: map[string]*lane{}} }

// Fence wraps a device's driver for fencing. The key is the device's address. Drivers with the
// same key share one lane, which is the queue of calls for that device.
func (g *Gate) Fence(key string, d Driver) Driver { return &gated{g: g, key: key, d: d, fence: true} }

// Read wraps a device's driver for reading only: Set always fails with ErrUnsupported. Readings fail with
// ErrBusy if the queue is full.
func (g *Gate) Read(key string, d Driver) Driver { return &gated{g: g, key: key, d: d} }

// ReadParts runs one step of a reading of sensors, if no other call uses the device or waits for it. Any call
// that arrives meanwhile cancels the step. In both cases the error is ErrOursIsAtIt.
func (g *Gate) ReadParts(ctx context.Context, key string, d Driver) ([]haven.Part, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !g.enterIfFree(key, cancel) {
		return nil, ErrOursIsAtIt
	}
	defer g.leave(key)
	parts, err := ReadParts(ctx, d)
	if err != nil && errors.Is(context.Cause(ctx), errPreempted) {
		return nil, ErrOursIsAtIt
	}
	return parts, err
}

// enterIfFree takes a free lane for a reading of sensors.
func (g *Gate) enterIfFree(key string, cancel context.CancelCauseFunc) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.lanes[key] != nil {
		return false
	}
	g.lanes[key] = &lane{preempt: cancel, sensors: true}
	return true
}

type gated struct {
	g     *Gate
	key   string
	d     Driver
	fence bool
}

func (d *gated) Power(ctx context.Context) (Reading, error) {
	r := Reading{State: haven.PowerUnknown}
	err := d.g.do(ctx, d.key, d.fence, func(ctx context.Context) (err error) {
		r, err = d.d.Power(ctx)
		return err
	})
	return r, err
}

func (d *gated) Set(ctx context.Context, a haven.FenceAction, permit Permit) error {
	if !d.fence {
		return fmt.Errorf("%w: this driver is read-only", ErrUnsupported)
	}
	return d.g.do(ctx, d.key, true, func(ctx context.Context) error { return d.d.Set(ctx, a, permit) })
}

func (d *gated) Light(ctx context.Context, length time.Duration, permit Permit) error {
	if !d.fence {
		return fmt.Errorf("%w: this driver is read-only", ErrUnsupported)
	}
	return d.g.do(ctx, d.key, true, func(ctx context.Context) error { return Light(ctx, d.d, length, permit) })
}

func (d *gated) Identity(ctx context.Context) (GUID, error) {
	var id GUID
	err := d.g.do(ctx, d.key, d.fence, func(ctx context.Context) (err error) {
		id, err = d.d.Identity(ctx)
		return err
	})
	return id, err
}

// Examine calls the driver, if that is an Examiner.
func (d *gated) Examine(ctx context.Context) error {
	e, ok := d.d.(Examiner)
	if !ok {
		return nil
	}
	return d.g.do(ctx, d.key, d.fence, e.Examine)
}

func (g *Gate) do(ctx context.Context, key string, fence bool, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	turn, err := g.enter(key, fence, cancel)
	if err != nil {
		return err
	}
	select {
	case <-turn:
	case <-ctx.Done():
		g.abandon(key, turn)
		return fmt.Errorf("wait for the device: %w: %w", ErrOursIsAtIt, context.Cause(ctx))
	}
	defer g.leave(key)
	if !fence && !g.markPreemptible(key, cancel) {
		return errPreempted
	}
	err = f(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errPreempted) {
		return errPreempted
	}
	return err
}

// enter queues for the lane. The channel it returns is closed when it is free.
func (g *Gate) enter(key string, fence bool, cancel context.CancelCauseFunc) (chan struct{}, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	turn := make(chan struct{})
	l := g.lanes[key]
	if l == nil {
		l = &lane{}
		if !fence {
			l.preempt = cancel
		}
		g.lanes[key] = l
		close(turn)
		return turn, nil
	}
	if l.sensors {
		l.preempt(errPreempted)
	}
	if !fence {
		if len(l.reads) >= readersMax {
			return nil, fmt.Errorf("%w: %w: %d readings are queued", ErrBusy, ErrOursIsAtIt, len(l.reads))
		}
		l.reads = append(l.reads, turn)
		return turn, nil
	}
	l.fences = append(l.fences, turn)
	if l.preempt != nil {
		l.preempt(errPreempted)
	}
	return turn, nil
}

// markPreemptible marks the lane as held by a reading that fencing may cancel. It returns false if fencing is already
// waiting.
func (g *Gate) markPreemptible(key string, cancel context.CancelCauseFunc) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := g.lanes[key]
	l.preempt = cancel
	return len(l.fences) == 0
}

// abandon leaves the queue, or the lane if its turn came in the meantime.
func (g *Gate) abandon(key string, turn chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := g.lanes[key]
	is := func(c chan struct{}) bool { return c == turn }
	if i := slices.IndexFunc(l.fences, is); i >= 0 {
		l.fences = slices.Delete(l.fences, i, i+1)
		return
	}
	if i := slices.IndexFunc(l.reads, is); i >= 0 {
		l.reads = slices.Delete(l.reads, i, i+1)
		return
	}
	g.next(key, l)
}

func (g *Gate) leave(key string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.next(key, g.lanes[key])
}

// next hands the lane on; the mutex is held. Closing a channel does not wait.
func (g *Gate) next(key string, l *lane) {
	l.preempt, l.sensors = nil, false
	switch {
	case len(l.fences) > 0:
		close(l.fences[0])
		l.fences = l.fences[1:]
	case len(l.reads) > 0:
		close(l.reads[0])
		l.reads = l.reads[1:]
	default:
		delete(g.lanes, key)
	}
}
