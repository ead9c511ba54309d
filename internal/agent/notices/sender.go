package notices

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
)

// Notifier sends events to people. Notify must not wait for anything.
type Notifier interface {
	Notify(e notify.Event)
	// Test sends a test to one target, or to all for an empty name.
	Test(ctx context.Context, target, by string) ([]notify.Outcome, error)
	// Run sends until the context ends.
	Run(ctx context.Context)
}

// Notify tells people of an event, if anybody is to be told.
func (ns *Sender) Notify(e notify.Event) {
	if ns.d.Notifier != nil {
		ns.d.Notifier.Notify(e)
	}
}

// newMasterFor is how long what a master finds held counts as told before: by the
// master before it, which may not have had the time.
const newMasterFor = 10 * time.Second

// noticeEvent makes an event of a notice. Its id is the same whichever master
// gives the notice.
func (ns *Sender) noticeEvent(n recovery.Notice) notify.Event {
	k := ns.Kinds.Lookup(n.Kind)
	e := notify.Event{
		ID:   notify.NewID(n.Kind, string(n.Incident), string(n.Host), string(n.VM), n.About),
		Kind: n.Kind, Severity: k.Severity, Host: n.Host, VM: n.VM, Incident: n.Incident, Text: n.Text,
	}
	switch {
	case !n.Alarm && e.Severity == notify.Critical:
		e.Severity = notify.Info // such as the hold of a start-up grace
	case n.Alarm && e.Severity == notify.Info, n.Alarm && (n.Kind == "held" && needsPerson(n.About) || n.Kind == "vm-held" && n.About == haven.HoldNeedsOperator):
		e.Severity++
	}
	if reason, _, _ := strings.Cut(n.About, "/"); k.Class == notify.ClassHold && recovery.Releases(reason) != "" {
		e.Do = "Released by " + recovery.Releases(reason) + ". " + k.Advise(e)
	}
	if n.Do != "" {
		e.Do = n.Do
	}
	since, master := ns.d.Consensus.MasterFor()
	cold, _ := ns.d.Consensus.ColdStart()
	e.Reminder = k.Class == notify.ClassHold && n.Kind != recovery.KindActionRequired && k.Standing && master && !cold && since < newMasterFor
	return e
}

// needsPerson says whether a hold of an incident may never end by itself.
func needsPerson(reason string) bool {
	return slices.Contains([]string{
		haven.HoldCap, haven.HoldFenceBlocked, haven.HoldNoDevice, haven.HoldActionNone, haven.HoldContradiction, haven.HoldNeedsOperator, haven.HoldIdentity,
	}, reason)
}

// Clip bounds a text for the ledger.
func Clip(s string, n int) string { return strings.ToValidUTF8(s[:min(len(s), n)], "") }

func NewNoticeCounter(m *prom.Metrics) *prom.Counter {
	return m.Counter("notices_total", "Notices raised by the master, by kind.", "kind")
}

// Publish logs what operators should hear of, and notifies them.
func (ns *Sender) Publish(n recovery.Notice) {
	ns.NoticeCount.Inc(n.Kind)
	level := slog.LevelInfo
	if n.Alarm {
		level = slog.LevelWarn
	}
	ns.d.Log.Log(context.Background(), level, "notice", "kind", n.Kind, "host", n.Host, "vm", n.VM, "incident", n.Incident, "text", n.Text)
	ns.Notify(ns.noticeEvent(n))
}
