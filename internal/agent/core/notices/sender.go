package notices

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/recovery"
)

// Notifier delivers events to operators. Notify must not block.
type Notifier interface {
	Notify(e notify.Event)
	// Test sends a test to one target, or to all for an empty name.
	Test(ctx context.Context, target, by string) ([]notify.Outcome, error)
	// Run sends until the context ends.
	Run(ctx context.Context)
}

// configurable is a Notifier whose targets can be replaced while it does not run.
type configurable interface {
	Configure(config.Notify) error
}

// Run sends notifications until ctx ends, and follows changes of their settings.
func (ns *Sender) Run(ctx context.Context, live *config.Live) {
	if ns.d.Notifier == nil {
		return
	}
	config.Follow(ctx, config.Select(live, func(c *config.Config) config.Notify { return c.Notify }), func(ctx context.Context, n config.Notify) {
		ns.remindEvery.Store(int64(n.RemindEvery))
		if c, ok := ns.d.Notifier.(configurable); ok {
			if err := c.Configure(n); err != nil {
				ns.d.Log.Error("a notification target cannot be used; correct its settings", "error", err)
			}
		}
		ns.d.Notifier.Run(ctx)
	})
}

// Notify sends an event, if a notifier is configured.
func (ns *Sender) Notify(e notify.Event) {
	if ns.d.Notifier != nil {
		ns.d.Notifier.Notify(e)
	}
}

// Publish counts and logs a notice, and notifies operators of it.
func (ns *Sender) Publish(n recovery.Notice) { ns.deliver(ns.prepare(n)) }

// VMName returns the name of a VM in the ledger, or "". It must not be called while the ledger is viewed.
func (ns *Sender) VMName(id haven.VMID) (name string) {
	if ns.d.Ledger != nil && id != "" {
		ns.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { name = s.VMName(id) })
	}
	return name
}

// newMasterFor is how long after an election a hold is sent as a reminder. The previous master has
// probably announced it, but may not have had the time.
const newMasterFor = 10 * time.Second

// noticeEvent converts a notice to an event. The event's ID does not depend on which master raises it.
func (ns *Sender) noticeEvent(n recovery.Notice) notify.Event {
	k := ns.kinds.Lookup(n.Kind)
	e := notify.Event{
		ID:   notify.NewID(n.Kind, string(n.Incident), string(n.Host), string(n.VM), n.DedupKey),
		Kind: n.Kind, Severity: k.Severity, Host: n.Host, VM: n.VM, Incident: n.Incident, Title: n.Title, Do: n.Advice,
	}
	e.Text, e.VMName = n.Text, ns.VMName(n.VM)
	switch {
	case !n.Alarm && e.Severity == notify.Critical:
		e.Severity = notify.Info // such as the hold of a start-up grace
	case n.Alarm && (e.Severity == notify.Info || needsOperator(n)):
		e.Severity++
	}
	if known := holds.Of(n.Hold).EndedBy != ""; known {
		e.Hold = n.Hold
	}
	since, master := ns.d.Consensus.TimeAsMaster()
	cold := ns.d.Consensus.ColdStart()
	justTookOver := master && !cold && since < newMasterFor
	ongoingHold := k.Class == notify.ClassHold && k.Ongoing && n.Kind != recovery.KindActionRequired
	e.Reminder = justTookOver && ongoingHold
	return k.Complete(e)
}

// needsOperator reports whether a notice is about a hold or a fault that may never end without an operator.
func needsOperator(n recovery.Notice) bool {
	switch n.Kind {
	case "held":
		return slices.Contains([]string{
			haven.HoldCap, haven.HoldFenceBlocked, haven.HoldNoDevice, haven.HoldActionNone,
			haven.HoldContradiction, haven.HoldNeedsOperator, haven.HoldIdentity,
		}, n.Hold)
	case "vm-held":
		return n.Hold == haven.HoldNeedsOperator
	default:
		return n.Urgent
	}
}
