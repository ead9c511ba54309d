package selffence

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/agent/watch/selffence/leasekeeper"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// gateCheckInterval is how often the kernel's filters are checked.
	gateCheckInterval = time.Second
	// A check that is older than gateCheckSlowAfter counts only while nothing new needs a filter. One that is older than
	// gateCheckHangsAfter does not count, because only a check notices that another program has removed a filter.
	gateCheckSlowAfter  = 5 * time.Second
	gateCheckHangsAfter = time.Minute
	// withdrawalPoll is how often a stopping agent looks whether the gate is open. The helper may open it too.
	withdrawalPoll = 50 * time.Millisecond
)

// Lease keeps this host's storage lease. Its methods do not block, unless they take a context. On a host without a
// Gate they do nothing.
type Lease struct {
	d     *Deps
	state atomic.Pointer[lease.State] // nil while no gate is attached

	mu     sync.Mutex
	keeper leasekeeper.Keeper
	in     leasekeeper.Input
	out    peer.LeaseReport
	// gateProblem is the result of the latest check of the filters, which began at gateCheckedAt.
	gateProblem   string
	gateCheckedAt time.Duration
	standby       bool // the master has put watchdogs and leases on standby
	leaving       bool // see Guard.Disarm
	ending        bool // see Guard.DisarmPermanently
}

func newLease(d *Deps) *Lease {
	return &Lease{d: d, gateProblem: "its NFS gate has not been checked yet", in: leasekeeper.Input{Wrote: map[string]time.Duration{}}}
}

// findState takes over the state that an earlier agent has left, so that this one's heartbeats and reports can end
// that lease.
func (l *Lease) findState() {
	if l.d.Gate == nil {
		return
	}
	state, err := l.d.Gate.Find()
	if err != nil {
		l.d.Log.Error("cannot look for the NFS gate of an earlier agent process", "error", err)
	}
	l.state.Store(state)
}

// step lets the keeper decide, after change has updated its input.
func (l *Lease) step(change func(now time.Duration)) peer.LeaseReport {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.d.Gate == nil {
		return l.out
	}
	now, cfg, was := l.d.Boottime(), l.d.Config.Current(), l.out
	change(now)
	l.in.Term, l.in.Interval, l.in.Obstacle = cfg.LeaseTerm(), cfg.Heartbeat.Interval, l.obstacle(now)
	l.out = l.keeper.Step(now, l.state.Load(), l.in)
	if l.out.End > was.End {
		l.d.ReportSoon()
	}
	return l.out
}

// obstacle returns why this host must not have a lease, as far as the keeper does not see it.
func (l *Lease) obstacle(now time.Duration) string {
	switch {
	case l.in.Term == 0:
		return ""
	case l.leaving || l.ending:
		return "its agent is stopping"
	case l.gateProblem != "":
		return l.gateProblem
	case now-l.gateCheckedAt > gateCheckHangsAfter:
		return "the check of its NFS gate hangs"
	case now-l.gateCheckedAt > gateCheckSlowAfter:
		return l.missedBySlowCheck()
	}
	return ""
}

// missedBySlowCheck returns what an overdue check may have missed, or "". The filters need no process, so a host that
// is only busy keeps its lease.
func (l *Lease) missedBySlowCheck() string {
	if err := l.d.Gate.Missed(l.gatedVMs()); err != nil {
		return "the check of its NFS gate is slow, and " + plain.Error(err)
	}
	return l.d.WhyMountsForbidLease()
}

func (l *Lease) gatedVMs() GatedVMs {
	return GatedVMs{Protected: l.d.Protected(), Running: l.d.Running()}
}

// Report returns what the next report says about the lease.
func (l *Lease) Report() peer.LeaseReport { return l.step(func(time.Duration) {}) }

// RecordAck records a master's answer. sent is a time before the report was built. current is false if that master
// has been superseded, or has not registered this host.
func (l *Lease) RecordAck(sent time.Duration, ack peer.Ack, current bool) {
	if s := l.state.Load(); s != nil {
		now := l.d.Boottime()
		// A gate that no master will open again leaves the host no more useful than a revoked lease does.
		if ack.Lease.Revoked || (ack.Lease.ConfirmedOff && s.Closed(now)) {
			s.RecordRevocation()
		}
		if verified := ack.LeadershipCheckAge.Duration(); current && verified >= 0 {
			s.RecordAnswer(now, sent-verified)
		}
		s.RecordEnd(ack.Lease.Ended)
	}
	if current {
		l.step(func(now time.Duration) {
			l.in.Answer, l.in.AnsweredAt = ack.Lease, now
			l.standby = ack.WatchdogStandby != ""
		})
	}
}

// NextHeartbeat returns what a heartbeat that is built now says about the lease.
func (l *Lease) NextHeartbeat(now time.Duration) lease.Heartbeat {
	return l.state.Load().NextHeartbeat(now)
}

// RecordHeartbeat records that a heartbeat has reached a store.
func (l *Lease) RecordHeartbeat(store string, hb lease.Heartbeat) {
	hb.RecordWrite(l.d.Boottime(), store)
	l.step(func(now time.Duration) { l.in.Wrote[store] = now })
}

// InForce reports whether the kernel obeys a deadline.
func (l *Lease) InForce() bool {
	s := l.state.Load()
	return s != nil && s.InForce()
}

// Closed reports whether the kernel drops this host's NFS traffic.
func (l *Lease) Closed() bool {
	s := l.state.Load()
	return s != nil && s.Closed(l.d.Boottime())
}

// Revoked reports whether this host knows that it must reset itself.
func (l *Lease) Revoked() bool {
	s := l.state.Load()
	return s != nil && s.Revoked()
}

// waitWithdrawn waits until no lease is in force. The error says what follows otherwise.
func (l *Lease) waitWithdrawn(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for l.InForce() {
		if !sleep.For(ctx, withdrawalPoll) {
			return fmt.Errorf("could not withdraw the storage lease in the ledger or on a store; once it expires, VMs on NFS stall until a master reaches the agent or the helper: %w", ctx.Err())
		}
	}
	return nil
}

// View returns the lease's status, or nil if this host has nothing to do with one.
func (l *Lease) View() *client.LeaseView {
	s := l.state.Load()
	if l.d.Gate == nil || (!l.d.Config.Current().Fencing.Lease && !l.InForce()) {
		return nil
	}
	v := &client.LeaseView{WhyNot: l.Report().WhyNot}
	if s != nil {
		v.InForce, v.Revoked = s.InForce(), s.Revoked()
		if now, deadline := l.d.Boottime(), s.Deadline(); deadline != 0 && now >= deadline {
			v.ClosedFor = max(1, client.MillisOf(now-deadline))
		}
	}
	return v
}

// Run keeps the kernel's filters in place, and resets the host after a revocation, until ctx ends.
func (l *Lease) Run(ctx context.Context) {
	if l.d.Gate == nil {
		return
	}
	var logged string
	for {
		l.checkGate(ctx)
		if text := l.describe(); text != logged {
			l.d.Log.Info("storage lease", "state", cmp.Or(text, "off"))
			logged = text
		}
		if l.Revoked() {
			l.resetHost(ctx)
		}
		if !sleep.For(ctx, gateCheckInterval) {
			return
		}
	}
}

// checkGate repairs the filters while they are needed, and removes them afterwards.
func (l *Lease) checkGate(ctx context.Context) {
	if !l.d.Config.Current().Fencing.Lease && !l.InForce() {
		l.removeGate(ctx)
		return
	}
	began := l.d.Boottime()
	state, err := l.d.Gate.Enforce(ctx, l.gatedVMs())
	if state != nil {
		l.state.Store(state)
	}
	problem := l.d.WhyNoLease()
	if err != nil {
		problem = plain.Error(err)
	}
	l.step(func(time.Duration) { l.gateProblem, l.gateCheckedAt = problem, began })
}

// removeGate detaches the filters once the ledger has ended every lease.
func (l *Lease) removeGate(ctx context.Context) {
	if l.state.Load() == nil || l.Revoked() {
		return
	}
	// The problem keeps a lease from beginning, should the setting be turned on again just now.
	out := l.step(func(time.Duration) { l.gateProblem = "its NFS gate is not attached" })
	if out.End > 0 || l.InForce() {
		return
	}
	if err := l.d.Gate.Remove(); err != nil {
		l.d.Throttle.Warn(ctx, l.d.Log, "lease/remove", "cannot remove the NFS gate; it is open, and does no harm", "error", err)
		return
	}
	l.state.Store(nil)
}

// describe returns the lease's state for the log, or "" if there is nothing to say.
func (l *Lease) describe() string {
	v := l.View()
	switch {
	case v == nil:
		return ""
	case v.Revoked:
		return "revoked"
	case v.ClosedFor > 0:
		return "expired: NFS traffic and the frames of protected VMs are dropped until a master answers"
	case v.WhyNot != "":
		return "none, because " + v.WhyNot
	case v.InForce:
		return "in force"
	case l.state.Load() != nil && l.state.Load().Forced():
		return "none, because an operator has opened the NFS gate"
	}
	return "none, until a master allows one"
}
