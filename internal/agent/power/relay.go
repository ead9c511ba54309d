package power

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
)

// A master may have no way to the boards: a witness in another building, or a
// host whose link to their network broke. Then another agent reads and commands
// them for it. The delegate lends its network and nothing else: the readings are
// judged here, and right before a power command leaves it asks back whether the
// permit still holds.

// Relays is what this agent knows of ways to boards through others.
type Relays struct {
	mu      sync.Mutex
	ways    map[string]*Route // by device key
	permits map[string]lent   // by a name that nobody can guess
}

// Route is how a device was reached the last time.
type Route struct {
	Far  bool // through a delegate
	Last haven.HostID
	Turn int // counts delegates that could not
}

// lent is a permit that one delegate may ask for.
type lent struct {
	to     haven.HostID
	permit fencing.Permit
}

func NewRelays() *Relays {
	return &Relays{ways: map[string]*Route{}, permits: map[string]lent{}}
}

func (r *Relays) Way(key string) Route {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := r.ways[key]; w != nil {
		return *w
	}
	return Route{}
}

// Tried notes how a device was tried. A way that did not reach it makes room for
// the other one; any answer, also a refusal, shows that the way is open.
func (r *Relays) Tried(key string, delegate haven.HostID, reached bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := r.ways[key]
	if w == nil {
		w = &Route{}
		r.ways[key] = w
	}
	far := delegate != ""
	w.Far = far == reached
	switch {
	case far && reached:
		w.Last = delegate
	case far:
		w.Last = ""
		w.Turn++
	}
}

// Lend makes a permit that a delegate can ask for until it is taken back.
func (r *Relays) Lend(to haven.HostID, p fencing.Permit) (name string, back func()) {
	name = rand.Text()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.permits[name] = lent{to, p}
	return name, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.permits, name)
	}
}

func (r *Relays) permit(name string, from haven.HostID) (fencing.Permit, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l, ok := r.permits[name]
	return l.permit, ok && l.to == from
}

// Relayed is a fence device with both ways to it: the agent's own and the one
// through a delegate. Each call takes the way that worked last. When that is
// closed at once the other one is tried in the same call, else in the next:
// a slow board needs the whole time of a session.
type Relayed struct {
	Pw   *Devices
	Host haven.HostID
	Dev  Device
}

// ThroughOthers gives devices their second way. One whose off must complete gets none: a
// delegate of an older version would report success too early.
func (pw *Devices) ThroughOthers(all map[haven.HostID][][]Device) map[haven.HostID][][]Device {
	out := make(map[haven.HostID][][]Device, len(all))
	for host, ladder := range all {
		for _, level := range ladder {
			level = slices.Clone(level)
			for i, dev := range level {
				if dev.Completion == 0 {
					level[i].Driver = Relayed{pw, host, dev}
				}
			}
			out[host] = append(out[host], level)
		}
	}
	return out
}

func (r Relayed) Power(ctx context.Context) (fencing.Reading, error) {
	reading := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	err := r.do(ctx, func(ctx context.Context) (err error) {
		reading, err = r.Dev.Driver.Power(ctx)
		return err
	}, func(ctx context.Context, delegate haven.HostID) error {
		// The delegate's clock means nothing here. The state was true at some
		// moment between the question and the answer.
		reading = fencing.Reading{State: haven.PowerUnknown, Start: time.Now(), Via: delegate}
		answer, err := r.Ask(ctx, delegate, peer.PowerRequest{})
		reading.Finish = time.Now()
		if err != nil {
			return err
		}
		reading.State, reading.GUID, reading.Restore = answer.State, fencing.GUID(answer.GUID), fencing.Restore(answer.Restore)
		return nil
	})
	if reading.Finish.IsZero() {
		reading.Finish = time.Now()
	}
	return reading, err
}

func (r Relayed) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	return r.do(ctx, func(ctx context.Context) error {
		return r.Dev.Driver.Set(ctx, action, permit)
	}, func(ctx context.Context, delegate haven.HostID) error {
		return r.Order(ctx, delegate, peer.PowerRequest{Action: action}, permit)
	})
}

// Light times the device's light or puts it out.
func (r Relayed) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	return r.do(ctx, func(ctx context.Context) error {
		return fencing.Light(ctx, r.Dev.Driver, length, permit)
	}, func(ctx context.Context, delegate haven.HostID) error {
		seconds := int((length + time.Second - 1) / time.Second)
		return r.Order(ctx, delegate, peer.PowerRequest{Action: haven.ActionBlink, Light: &seconds}, permit)
	})
}

// Order has a delegate send one command.
func (r Relayed) Order(ctx context.Context, delegate haven.HostID, q peer.PowerRequest, permit fencing.Permit) error {
	if err := permit.Check(ctx); err != nil {
		return err
	}
	name, back := r.Pw.Relays.Lend(delegate, permit)
	defer back()
	q.Permit = name
	_, err := r.Ask(ctx, delegate, q)
	return err
}

func (r Relayed) Identity(ctx context.Context) (id fencing.GUID, err error) {
	err = r.do(ctx, func(ctx context.Context) error {
		id, err = r.Dev.Driver.Identity(ctx)
		return err
	}, func(ctx context.Context, delegate haven.HostID) error {
		answer, err := r.Ask(ctx, delegate, peer.PowerRequest{Identity: true})
		id = fencing.GUID(answer.GUID)
		return err
	})
	return id, err
}

// Examine asks the driver, if it has an answer, on this agent's own way: through
// another one nothing is known.
func (r Relayed) Examine(ctx context.Context) error {
	if r.Pw.Relays.Way(r.Dev.Key).Far {
		return fmt.Errorf("%w: it is out of this agent's own reach", fencing.ErrUnreachable)
	}
	return ExamineDriver(ctx, r.Dev.Driver)
}

// do takes the way that worked last, and the other one if that is closed at once.
func (r Relayed) do(ctx context.Context, near func(context.Context) error, far func(context.Context, haven.HostID) error) error {
	began := time.Now()
	patience := time.Second
	if end, ok := ctx.Deadline(); ok {
		patience = time.Until(end) / 4
	}
	var err, first error
	for range 2 {
		w := r.Pw.Relays.Way(r.Dev.Key)
		delegate := haven.HostID("")
		if w.Far {
			delegate = r.Pw.Delegate(r.Host, w)
		}
		if delegate != "" {
			err = far(ctx, delegate)
		} else {
			err = near(ctx)
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return err // It was broken off, which tells nothing of the way.
		}
		if errors.Is(err, fencing.ErrNotPermitted) && first != nil {
			// A refusal would say that nothing went out, and nobody knows.
			return fmt.Errorf("%w; and no permission to send it on another way: %s", first, err.Error())
		}
		closed := errors.Is(err, fencing.ErrUnreachable)
		r.Pw.Relays.Tried(r.Dev.Key, delegate, !closed)
		if !closed || ctx.Err() != nil || time.Since(began) > patience || r.Pw.Delegate(r.Host, w) == "" {
			return err
		}
		first = err
	}
	return err
}

// Delegate chooses who may be asked to reach a host's device: the one that could
// the last time, else the next in turn.
func (pw *Devices) Delegate(subject haven.HostID, w Route) haven.HostID {
	live := pw.d.Consensus.LiveHosts()
	if pw.d.Consensus.IsMaster() {
		live = pw.d.Evidence.Connected(time.Now().Add(-pw.d.Hosts.ConnectedFor()))
	}
	var able []haven.HostID
	for _, id := range live {
		if id != subject && id != pw.d.Host && !pw.d.Suspects(id) {
			able = append(able, id)
		}
	}
	slices.Sort(able)
	switch {
	case len(able) == 0:
		return ""
	case slices.Contains(able, w.Last):
		return w.Last
	}
	return able[w.Turn%len(able)]
}

// Ask has a delegate do one thing with the device. What goes wrong on the way to
// the delegate leaves open what became of it, as with the device itself.
func (r Relayed) Ask(ctx context.Context, delegate haven.HostID, q peer.PowerRequest) (peer.PowerAnswer, error) {
	q.Host, q.Device, q.Term = r.Host, r.Dev.Key, r.Pw.d.Consensus.Term()
	q.Limit = client.MillisOf(r.Dev.SessionLimit())
	if end, ok := ctx.Deadline(); ok {
		q.Limit = min(q.Limit, client.MillisOf(time.Until(end)))
	}
	answer, err := r.Pw.d.Peers.Power.Call(ctx, delegate, q)
	if err != nil {
		return answer, fmt.Errorf("%w: through %s: %w", fencing.ErrUnreachable, delegate, err)
	}
	if answer.Failed != "" {
		return answer, fmt.Errorf("through %s: %w", delegate, &relayError{fencing.Failure(answer.Failed).Err(), answer.Detail})
	}
	return answer, nil
}

// relayError is a driver's error that came over the wire.
type relayError struct {
	is   error // nil for one of no kind: the state is unknown
	text string
}

func (e *relayError) Error() string { return e.text }

func (e *relayError) Unwrap() error { return e.is }

// ServePower reaches a fence device for another agent.
func (pw *Devices) ServePower(ctx context.Context, from haven.HostID, q peer.PowerRequest) (peer.PowerAnswer, error) {
	dev, ok := pw.ownDevice(q.Host, q.Device)
	switch {
	case !ok:
		return peer.PowerAnswer{}, fmt.Errorf("device %s of %s: %w", q.Device, q.Host, haven.ErrNotFound)
	case q.Host == pw.d.Host:
		return peer.PowerAnswer{}, fmt.Errorf("device of %s: a host does not fence itself: %w", q.Host, haven.ErrUnavailable)
	case !pw.d.Reliable():
		return peer.PowerAnswer{}, fmt.Errorf("this agent cannot vouch for its own paths: %w", haven.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, min(q.Limit.Duration(), dev.SessionLimit()))
	defer cancel()
	var answer peer.PowerAnswer
	var err error
	switch {
	case q.Action != "":
		err = pw.setFor(ctx, from, dev, q)
	case q.Identity:
		var id fencing.GUID
		id, err = pw.Readings.Gate.Read(dev.Key, dev.Driver).Identity(ctx)
		answer.GUID = string(id)
	default:
		var r fencing.Reading
		r, err = pw.Readings.Gate.Read(dev.Key, dev.Driver).Power(ctx)
		answer.State, answer.GUID, answer.Restore = r.State, string(r.GUID), string(r.Restore)
	}
	if err != nil {
		answer = failedPower(err)
	}
	return answer, nil
}

// setFor sends a power command for the master, who is asked again right before.
func (pw *Devices) setFor(ctx context.Context, from haven.HostID, dev Device, q peer.PowerRequest) error {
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
	pw.d.Log.WarnContext(ctx, "power command for another agent", "from", from, "host", q.Host, "device", dev.Name, "action", q.Action)
	driver, permit := pw.Readings.Gate.Fence(dev.Key, dev.Driver), pw.PermitOf(from, q.Permit)
	if length := LightLength(q.Light); length != nil {
		return fencing.Light(ctx, driver, *length, permit)
	}
	return driver.Set(ctx, q.Action, permit)
}

// PermitOf asks the master whether the command may leave. It verifies that it leads
// while it answers: an answer that took longer than a lease is none any more, and is
// asked for again (P3).
func (pw *Devices) PermitOf(master haven.HostID, name string) fencing.Permit {
	return func(ctx context.Context) error {
		for ctx.Err() == nil {
			asked := pw.d.Boottime()
			answer, err := pw.d.Peers.Permit.Call(ctx, master, peer.PermitRequest{Permit: name})
			if err != nil {
				return fmt.Errorf("ask %s for the permit: %w", master, err)
			}
			if !answer.Stands {
				return fmt.Errorf("%s does not permit it: %s", master, answer.Why)
			}
			if pw.d.Boottime()-asked <= pw.d.Config.Raft.Lease {
				return nil
			}
		}
		return fmt.Errorf("ask %s for the permit: %w", master, ctx.Err())
	}
}

func failedPower(err error) peer.PowerAnswer {
	return peer.PowerAnswer{Failed: string(fencing.FailureOf(err)), Detail: err.Error()}
}

// ServePermit tells a delegate whether a power command may still leave.
func (pw *Devices) ServePermit(ctx context.Context, from haven.HostID, q peer.PermitRequest) (peer.PermitAnswer, error) {
	permit, ok := pw.Relays.permit(q.Permit, from)
	if !ok {
		return peer.PermitAnswer{Why: "nothing of that name is asked for any more"}, nil
	}
	if err := permit.Check(ctx); err != nil {
		return peer.PermitAnswer{Why: err.Error()}, nil
	}
	return peer.PermitAnswer{Stands: true}, nil
}

// ownDevice finds a device with this agent's own way to it.
func (pw *Devices) ownDevice(host haven.HostID, key string) (Device, bool) {
	for _, dev := range slices.Concat(pw.Direct[host]...) {
		if dev.Key == key {
			return dev, true
		}
	}
	return Device{}, false
}
