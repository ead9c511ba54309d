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
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// A master may be unable to reach the BMCs: it may be a witness in another building, or its link to their
// network may be down. Another agent, the delegate, then reads and commands them. The delegate only
// provides network access. The master evaluates the readings, and the delegate checks the permit with the
// master right before it sends a power command.

// Relays holds the route to each device and the permits issued to delegates.
type Relays struct {
	mu      sync.Mutex
	routes  map[string]*Route       // by device key
	permits map[string]issuedPermit // by a random token
}

// Route is how a device is to be reached next.
type Route struct {
	relayed      bool         // through a delegate
	lastDelegate haven.HostID // the delegate that last reached it
	slow         bool         // the last reading through a delegate succeeded, and took a second or more
	FailedRelays int          // counts failed attempts through delegates
}

// issuedPermit is a permit that only one delegate may check.
type issuedPermit struct {
	to     haven.HostID
	permit fencing.Permit
}

// newRelays returns relays that try each device directly first.
func newRelays() *Relays {
	return &Relays{routes: map[string]*Route{}, permits: map[string]issuedPermit{}}
}

// route returns the current route to a device.
func (r *Relays) route(key string) Route {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := r.routes[key]; w != nil {
		return *w
	}
	return Route{}
}

// recordAttempt records an attempt; delegate is empty for a direct one. A failure switches to the other route. Any
// answer, even a refusal, counts as reached.
func (r *Relays) recordAttempt(key string, delegate haven.HostID, reached bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := r.routes[key]
	if w == nil {
		w = &Route{}
		r.routes[key] = w
	}
	far := delegate != ""
	w.relayed = far == reached
	switch {
	case far && reached:
		w.lastDelegate = delegate
	case far:
		w.lastDelegate = ""
		w.FailedRelays++
	}
}

// forget drops the route to a device that was replaced.
func (r *Relays) forget(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.routes, key)
}

// recordSlow records whether a reading through a delegate was slow.
func (r *Relays) recordSlow(key string, slow bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := r.routes[key]; w != nil {
		w.slow = slow
	}
}

// IssuePermit registers a permit that one delegate can check under the returned name, until back is called.
func (r *Relays) IssuePermit(to haven.HostID, p fencing.Permit) (name string, back func()) {
	name = rand.Text()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.permits[name] = issuedPermit{to, p}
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

// Relayed is a driver that reaches a device directly or through a delegate. Each call uses the route that
// worked last. If that fails quickly, the same call tries the other route. Otherwise the next call does,
// because a slow BMC needs the whole session time.
type Relayed struct {
	Devices *Devices
	Host    haven.HostID
	Dev     Device
}

// Power reads the power state.
func (r Relayed) Power(ctx context.Context) (fencing.Reading, error) {
	reading := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	err := r.callByBestRoute(ctx, func(ctx context.Context) (err error) {
		reading, err = r.Dev.Driver.Power(ctx)
		return err
	}, func(ctx context.Context, delegate haven.HostID) error {
		// The delegate's clock is not comparable with ours. The state was true at some moment between the request
		// and the answer.
		reading = fencing.Reading{State: haven.PowerUnknown, Start: time.Now(), Via: delegate}
		answer, err := r.CallDelegate(ctx, delegate, peer.PowerRequest{})
		reading.Finish = time.Now()
		r.Devices.Relays.recordSlow(r.Dev.Key, err == nil && reading.Finish.Sub(reading.Start) >= time.Second)
		if err != nil {
			return err
		}
		reading.State, reading.GUID, reading.Restore = answer.State, fencing.GUID(answer.GUID).Clean(), fencing.Restore(answer.Restore)
		return nil
	})
	if reading.Finish.IsZero() {
		reading.Finish = time.Now()
	}
	if r.Dev.Replaced() {
		return fencing.Reading{State: haven.PowerUnknown, Start: reading.Start, Finish: reading.Finish}, ErrReplaced
	}
	return reading, err
}

// Set sends a power command.
func (r Relayed) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	permit = r.Dev.unlessReplaced(permit)
	var guid fencing.GUID
	if action != haven.ActionBlink { // The light is how an operator finds out whose device it is.
		guid = r.Devices.Readings.expectedGUID(r.Dev.Key)
	}
	return r.callFromAllowedHost(ctx, func(sender haven.HostID) bool { return r.maySend(sender, action) == nil }, func(ctx context.Context) error {
		r.readUnverified(ctx, r.Devices.d.Host, action)
		return r.Dev.Driver.Set(fencing.ExpectDevice(ctx, guid), action, r.withSenderCheck(r.Devices.d.Host, action, permit))
	}, func(ctx context.Context, delegate haven.HostID) error {
		r.readUnverified(ctx, delegate, action)
		q := peer.PowerRequest{Action: action, GUID: string(guid)}
		return r.SendThroughDelegate(ctx, delegate, q, r.withSenderCheck(delegate, action, permit))
	})
}

// Light turns the identify light on for length, or off if length is zero.
func (r Relayed) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	return r.callByBestRoute(ctx, func(ctx context.Context) error {
		return fencing.Light(ctx, r.Dev.Driver, length, permit)
	}, func(ctx context.Context, delegate haven.HostID) error {
		seconds := int((length + time.Second - 1) / time.Second)
		return r.SendThroughDelegate(ctx, delegate, peer.PowerRequest{Action: haven.ActionBlink, Light: &seconds}, permit)
	})
}

// SendThroughDelegate sends one command through a delegate.
func (r Relayed) SendThroughDelegate(ctx context.Context, delegate haven.HostID, q peer.PowerRequest, permit fencing.Permit) error {
	if err := permit.Check(ctx); err != nil {
		return err
	}
	name, back := r.Devices.Relays.IssuePermit(delegate, permit)
	defer back()
	q.Permit = name
	_, err := r.CallDelegate(ctx, delegate, q)
	return err
}

// Identity reads the device's GUID.
func (r Relayed) Identity(ctx context.Context) (id fencing.GUID, err error) {
	err = r.callByBestRoute(ctx, func(ctx context.Context) error {
		id, err = r.Dev.Driver.Identity(ctx)
		return err
	}, func(ctx context.Context, delegate haven.HostID) error {
		answer, err := r.CallDelegate(ctx, delegate, peer.PowerRequest{Identity: true})
		id = fencing.GUID(answer.GUID).Clean()
		return err
	})
	return id, err
}

// Examine runs the driver's extra checks, if it has any. They cannot run through a delegate.
func (r Relayed) Examine(ctx context.Context) error {
	if r.Devices.Relays.route(r.Dev.Key).relayed {
		return fmt.Errorf("%w: this agent cannot reach it directly", fencing.ErrUnreachable)
	}
	return ExamineDriver(ctx, r.Dev.Driver)
}

// callByBestRoute uses the route that worked last, and the other one if that fails quickly.
func (r Relayed) callByBestRoute(ctx context.Context, direct func(context.Context) error, relayed func(context.Context, haven.HostID) error) error {
	return r.callFromAllowedHost(ctx, anyHost, direct, relayed)
}

func anyHost(haven.HostID) bool { return true }

// callFromAllowedHost is do for a call that only some hosts may make. If none may, it calls direct, which must refuse.
func (r Relayed) callFromAllowedHost(ctx context.Context, may func(haven.HostID) bool, direct func(context.Context) error, relayed func(context.Context, haven.HostID) error) error {
	began := time.Now()
	retryWithin := time.Second
	if end, ok := ctx.Deadline(); ok {
		retryWithin = time.Until(end) / 4
	}
	var err, first error
	for range 2 {
		w := r.Devices.Relays.route(r.Dev.Key)
		delegate := haven.HostID("")
		if w.relayed || !may(r.Devices.d.Host) {
			delegate = r.Devices.delegateAmong(r.Host, w, may)
		}
		if delegate != "" {
			err = relayed(ctx, delegate)
		} else {
			err = direct(ctx)
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return err // Cancellation is no evidence about the route.
		}
		if errors.Is(err, fencing.ErrNotPermitted) && first != nil {
			// ErrNotPermitted would claim that nothing was sent, but the first attempt may have arrived.
			return fmt.Errorf("%w; resending through another host was not permitted: %s", first, err.Error())
		}
		unreachable := errors.Is(err, fencing.ErrUnreachable)
		r.Devices.Relays.recordAttempt(r.Dev.Key, delegate, !unreachable)
		if !unreachable || ctx.Err() != nil || time.Since(began) > retryWithin || r.Devices.delegateAmong(r.Host, w, may) == "" {
			return err
		}
		first = err
	}
	return err
}

// Delegate chooses the agent that relays to a host's device: the one that succeeded last, otherwise the
// next in turn. It returns an empty ID if there is none.
func (pw *Devices) Delegate(subject haven.HostID, w Route) haven.HostID {
	return pw.delegateAmong(subject, w, anyHost)
}

func (pw *Devices) delegateAmong(subject haven.HostID, w Route, may func(haven.HostID) bool) haven.HostID {
	live, lately := pw.d.Consensus.LiveHosts(), time.Now().Add(-pw.d.Hosts.ConnectedTimeout())
	if pw.d.Consensus.IsMaster() {
		live = pw.d.Evidence.Connected(lately)
	}
	barred := func(id haven.HostID) bool { return id == subject || id == pw.d.Host || !may(id) }
	able := slices.DeleteFunc(slices.Clone(live), func(id haven.HostID) bool { return barred(id) || pw.d.Suspects(id) })
	if len(able) == 0 { // A shutdown can take minutes, or stall. Until it ends, the agent can relay.
		able = slices.DeleteFunc(pw.d.Evidence.Reporting(lately), func(id haven.HostID) bool { return barred(id) || !pw.announcedShutdown(id) })
	}
	slices.Sort(able)
	switch {
	case len(able) == 0:
		return ""
	case slices.Contains(able, w.lastDelegate):
		return w.lastDelegate
	}
	return able[w.FailedRelays%len(able)]
}

// announcedShutdown reports whether a host's last report to this master announced a shutdown.
func (pw *Devices) announcedShutdown(host haven.HostID) bool {
	r := pw.d.Evidence.ReportOf(host)
	return r != nil && r.Leaving == haven.LeaveShutdown
}

// CallDelegate sends one request to a delegate. If the delegate cannot be reached, the outcome is unknown, as it is
// with an unreachable device.
func (r Relayed) CallDelegate(ctx context.Context, delegate haven.HostID, q peer.PowerRequest) (peer.PowerAnswer, error) {
	q.Host, q.Device, q.Term = r.Host, r.Dev.Key, r.Devices.d.Consensus.Term()
	q.Limit = client.MillisOf(r.Dev.SessionLimit())
	if r.Devices.d.Config.Current().Managed() {
		q.Target = r.Dev.target
	}
	if end, ok := ctx.Deadline(); ok {
		q.Limit = min(q.Limit, client.MillisOf(time.Until(end)))
	}
	answer, err := r.Devices.d.Peers.Power.Call(ctx, delegate, q)
	if err != nil {
		return answer, fmt.Errorf("%w: %w, through %s", fencing.ErrUnreachable, err, delegate)
	}
	if answer.Failed != "" {
		cause := fencing.Failure(answer.Failed).Err()
		if answer.NewPin != "" {
			cause = errors.Join(cause, &fencing.KeyError{Pin: answer.NewPin})
		}
		err = fmt.Errorf("through %s: %w", delegate, &relayError{cause, answer.Detail})
		if r.Dev.Sessions != nil { // Only the drivers of BMCs keep sessions.
			err = &fencing.BMCError{Address: r.Dev.Address, Err: err}
		}
	}
	return answer, err
}

// relayError is a driver error that a delegate returned.
type relayError struct {
	cause error // nil if unclassified: the state is unknown
	text  string
}

func (e *relayError) Error() string { return e.text }

func (e *relayError) Unwrap() error { return e.cause }

// ServePermit answers a delegate that asks whether a power command may still be sent.
func (pw *Devices) ServePermit(ctx context.Context, from haven.HostID, q peer.PermitRequest) (peer.PermitAnswer, error) {
	permit, ok := pw.Relays.permit(q.Permit, from)
	if !ok {
		return peer.PermitAnswer{Why: "the request is no longer pending"}, nil
	}
	if err := permit.Check(ctx); err != nil {
		return peer.PermitAnswer{Why: err.Error()}, nil
	}
	return peer.PermitAnswer{Valid: true}, nil
}
