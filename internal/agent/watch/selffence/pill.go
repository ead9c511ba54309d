package selffence

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/watch/selffence/pill"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// Timings of poison pills.
const (
	PillInterval = 500 * time.Millisecond
	// PillAskTimeout bounds one request to the master. Several fit into the time that a host waits for an
	// answer.
	PillAskTimeout = time.Second
	// PillConfirmDelay is how long a host must keep asking about a pill, while the master hears nothing else from
	// it, before the master confirms the pill. It spans several report intervals, and is shorter than the time
	// for which the host waits for an answer.
	PillConfirmDelay = 3 * time.Second
	// ResetRetryDelay is the delay before a failed reset is retried.
	ResetRetryDelay = 5 * time.Second
)

// pillState is the state that this host needs to obey poison pills.
type pillState struct {
	keys    pillKeys
	resets  atomic.Bool // this host obeys a pill now
	answers chan pill.Answer
}

// newPills derives the pill keys from the cluster's gossip keys.
func newPills(cluster string, secrets []cluster.Key) (*pillState, error) {
	p := &pillState{answers: make(chan pill.Answer, 8)}
	return p, p.keys.set(cluster, secrets)
}

// Resetting reports whether this host is obeying a pill. It then deliberately stops petting its watchdog.
func (gd *Guard) Resetting() bool { return gd.pills.resets.Load() }

// errResetting is returned instead of petting the watchdog while the host obeys a pill.
var errResetting = errors.New("this host is resetting itself because of a poison pill")

// setResetting records whether this host is obeying a pill.
func (gd *Guard) setResetting(now bool) {
	gd.pills.resets.Store(now)
	if gd.Watchdog != nil {
		gd.Watchdog.resetting.Store(now)
		if f := gd.Watchdog.feeder.Load(); f != nil {
			f.State.Suspend(now)
		}
	}
}

// ObeysPills reports whether a host is configured to obey poison pills.
func (gd *Guard) ObeysPills(id haven.HostID) bool {
	h, ok := gd.d.Config.Current().Host(id)
	return ok && h.Fencing.PoisonPill
}

// RunPills polls this host's mailboxes until ctx ends. A mailbox is the place on a heartbeat store
// where the master can leave a poison pill, which asks the host to reset itself.
func (gd *Guard) RunPills(ctx context.Context) {
	w := pillWatch{guard: gd, machine: pill.New(pill.Config{Boot: gd.d.Boot, MaxStepGap: 2 * PillInterval})}
	tick := time.NewTicker(PillInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			w.poll(ctx, time.Now())
		}
	}
}

// pillWatch is the state of the RunPills loop.
type pillWatch struct {
	guard     *Guard
	machine   *pill.Machine
	asking    atomic.Bool
	resetting atomic.Bool // a reset is under way
	resetAt   time.Time   // when the last reset started
	logged    map[pill.Ignored]bool
	polledAt  time.Time     // time of the last poll
	boot      time.Duration // the same on the boot-time clock, which runs during suspend
}

// wasSuspended reports whether this machine was suspended since the last poll.
func (w *pillWatch) wasSuspended(now time.Time) bool {
	boot := w.guard.d.Boottime()
	asleep := boot - w.boot - now.Sub(w.polledAt)
	first := w.polledAt.IsZero()
	w.polledAt, w.boot = now, boot
	return !first && asleep > PillInterval
}

// maxLogged bounds the set of ignored pills that were already logged.
const maxLogged = 256

func (w *pillWatch) poll(ctx context.Context, now time.Time) {
	hb := w.guard.d.Config.Current().Heartbeat
	// A slow store is read less often.
	w.machine.Configure(w.guard.ObeysPills(w.guard.d.Host), max(pill.DefaultMaxReadAge, 2*(hb.Interval+hb.IOTimeout)))
	in := w.input()
	in.WasSuspended = w.wasSuspended(now)
	out := w.machine.Step(now, in)
	for _, i := range out.Ignored {
		w.logIgnored(i)
	}
	w.guard.setResetting(out.Obey != nil)
	switch {
	case out.Obey != nil:
		w.obey(now, *out.Obey, out.Why)
	case out.ToConfirm != nil:
		w.requestConfirmation(ctx, *out.ToConfirm)
	}
}

// logIgnored logs each ignored pill once. Most were left by a master before this host was powered off.
func (w *pillWatch) logIgnored(i pill.Ignored) {
	if w.logged[i] {
		return
	}
	if w.logged == nil || len(w.logged) >= maxLogged {
		w.logged = map[pill.Ignored]bool{}
	}
	w.logged[i] = true
	w.guard.d.Log.Warn("ignoring a poison pill", "why", i.Why, "store", i.Store,
		"incident", i.Pill.Incident, "attempt", i.Pill.Attempt, "term", i.Pill.Term.String(), "by", i.Pill.By)
}

func (w *pillWatch) input() pill.Input {
	gd := w.guard
	in := pill.Input{HighestTerm: gd.d.Executor.Highest(), LastAckAt: gd.d.Evidence.LastAck().At}
	keys := gd.SealKeys()
	for _, m := range gd.d.Heartbeats.Monitors() {
		box := m.Mailbox()
		if box.Pill != nil {
			in.Mailboxes = append(in.Mailboxes, pill.Mailbox{Store: box.Store, Read: box.Read, Pill: *box.Pill, Sealed: box.Pill.SealedBy(keys...)})
		}
	}
	for {
		select {
		case ans := <-gd.pills.answers:
			in.Answers = append(in.Answers, ans)
			continue
		default:
		}
		return in
	}
}

// requestConfirmation asks the master to confirm a pill. At most one request is in flight.
func (w *pillWatch) requestConfirmation(ctx context.Context, p storagebeat.Pill) {
	if !w.asking.CompareAndSwap(false, true) {
		return
	}
	gd := w.guard
	gd.d.Throttle.Warn(ctx, gd.d.Log, "pill/ask", "found a poison pill for this host; asking the master to confirm it",
		"incident", p.Incident, "attempt", p.Attempt, "term", p.Term.String(), "by", p.By)
	gd.d.Tasks.Go(func() {
		defer w.asking.Store(false)
		ctx, cancel := context.WithTimeout(ctx, PillAskTimeout)
		defer cancel()
		ans, err := gd.askAboutPill(ctx, p)
		if err != nil {
			gd.d.Log.Debug("cannot reach a master to confirm the poison pill", "error", err)
			return
		}
		if !ans.Valid {
			gd.d.Log.Info("the master reports that the poison pill is no longer valid", "why", ans.Why, "incident", p.Incident, "attempt", p.Attempt)
		}
		select {
		case gd.pills.answers <- pill.Answer{
			Incident: p.Incident, Attempt: p.Attempt, Term: p.Term, Valid: ans.Valid, Why: ans.Why,
		}:
		default: // The loop is stalled; it will ask again.
		}
	})
}

func (gd *Guard) askAboutPill(ctx context.Context, p storagebeat.Pill) (ans peer.PillAnswer, err error) {
	master, ok := gd.d.Consensus.Master()
	if !ok {
		return ans, haven.ErrNotMaster
	}
	q := peer.PillRequest{Boot: gd.d.Boot, Incident: p.Incident, Attempt: int(p.Attempt)}
	ans, err = gd.d.Peers.ConfirmPill.Call(ctx, master, q)
	if err == nil && ans.Term.Older(gd.d.Executor.Highest()) {
		err = fmt.Errorf("answer of %s: %w", master, haven.ErrStaleTerm)
	}
	return ans, err
}

// obey writes a final heartbeat and resets the machine. It waits for nothing that can hang.
func (w *pillWatch) obey(now time.Time, p storagebeat.Pill, why string) {
	if (!w.resetAt.IsZero() && now.Sub(w.resetAt) < ResetRetryDelay) || !w.resetting.CompareAndSwap(false, true) {
		return
	}
	w.resetAt = now
	gd := w.guard
	gd.d.Log.Error("resetting this host because of a poison pill", "why", why,
		"incident", p.Incident, "attempt", p.Attempt, "term", p.Term.String(), "by", p.By, "boot", p.Boot)
	gd.d.Tasks.Go(func() {
		defer w.resetting.Store(false)
		gd.d.Heartbeats.WriteFinal(now)
		if gd.d.Reset == nil {
			gd.d.Log.Error("this agent cannot reset the host; the watchdog will do it if it is armed")
			return
		}
		if err := gd.d.Reset(); err != nil {
			gd.d.Log.Error("could not reset the host; retrying, and the watchdog will do it if it is armed", "error", err)
		}
	})
}
