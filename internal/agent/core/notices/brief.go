package notices

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
)

// isInStatus reports whether a notice describes something that the status also does. Targets that want brief
// notifications do not get such a notice, because their messages are made from the status.
func isInStatus(n recovery.Notice) bool {
	switch n.Kind {
	case "incident-opened", "verdict-changed", "host-proved-dead", "incident-closed", "response",
		"fencing", "fence-blocked", "blink", "storage-cut", "vms-fenced", "host-readmitted", "awaits-release", "fence-device-mismatch",
		"power-on", "power-on-over", "power-on-withheld", "power-on-failed",
		recovery.KindActionRequired, "brake-holds", "vm-held", "hold-lasts", "hold-over",
		"vm-ended", "vm-released", "vm-ordered", "vm-started", "vm-refused", "vm-not-awaited",
		"vm-disk-errors", "vm-disk-errors-over", "vm-network-lost", "host-network-lost", "host-network-back",
		recovery.KindGuestFails, recovery.KindGuestWorks, notify.KindHardwareFault, notify.KindHardwareFaultOver,
		notify.KindNotReady, notify.KindReady, notify.KindCapacityLost, notify.KindCapacityBack, notify.KindAdmission,
		notify.KindRollPaused:
		return true
	case "vm-treatment-over": // The status does not say that a remediation has failed.
		return !n.Alarm
	case "vm-failed", "held": // Only these notices have a cloud manager's own error.
		return n.Advice == "" && n.Hold != haven.HoldPlatform
	}
	return false
}

// isRoutineResult reports whether a notice only says that planned work goes as requested. Targets that want brief
// notifications do not get it. If the work fails, another notice says so.
func isRoutineResult(n recovery.Notice) bool {
	switch n.Kind {
	case "vm-moves", "vm-stopped", notify.KindRollDone:
		return true
	case "vm-moved": // Without a migration's number, the VM was found on a host that Haven did not move it to.
		return n.DedupKey != ""
	}
	return false
}

// prepared is a notice that has been converted to an event, but not sent yet.
type prepared struct {
	event notify.Event
	alarm bool
}

// prepare converts a notice to an event, and chooses its audience. Call it before the notice's commands are
// committed, because they may remove the VM or incident from the ledger. Do not call it from a Ledger.View callback.
func (ns *Sender) prepare(n recovery.Notice) prepared {
	p := prepared{event: ns.noticeEvent(n), alarm: n.Alarm}
	ns.view(func(s *ledger.State) {
		repeats := time.Since(s.AlarmSentAt(p.event.ID)) < time.Duration(ns.remindEvery.Load())
		toldOtherwise := isInStatus(n) || repeats
		if toldOtherwise || p.event.Hold == haven.HoldGrace || isRoutineResult(n) {
			p.event.Audience = notify.OnlyDetailed
		}
	})
	return p
}

// deliver counts, logs and sends a notice.
func (ns *Sender) deliver(p prepared) {
	e := p.event
	ns.noticeCount.Inc(e.Kind)
	level := slog.LevelInfo
	if p.alarm {
		level = slog.LevelWarn
	}
	ns.d.Log.Log(context.Background(), level, "notice", "kind", e.Kind, "host", e.Host, "vm", e.VM, "incident", e.Incident, "text", e.Text, "do", e.Do)
	ns.Notify(e)
	if ns.d.Notifier != nil && e.Audience == notify.Everyone && ns.kinds.Lookup(e.Kind).Ongoing {
		ns.mu.Lock()
		ns.alarms = append(ns.alarms[max(0, len(ns.alarms)-maxAlarms+1):], e.ID)
		ns.mu.Unlock()
	}
}

// maxAlarms bounds the alarms that wait to be recorded.
const maxAlarms = 256

// TakeSentAlarms returns the alarms that have left the queues since the last call.
func (ns *Sender) TakeSentAlarms() (sent []ledger.SentAlarm) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.alarms = slices.DeleteFunc(ns.alarms, func(id string) bool {
		left := !ns.Waiting(id)
		if left {
			sent = append(sent, ledger.SentAlarm{ID: id, At: time.Now()})
		}
		return left
	})
	return sent
}

// Waiting reports whether an event is still queued for a target of brief messages.
func (ns *Sender) Waiting(id string) bool {
	n, ok := ns.d.Notifier.(interface{ Waiting(id string) bool })
	return ok && n.Waiting(id)
}

// Received reports whether some target of brief messages has received an event.
func (ns *Sender) Received(id string) bool {
	n, ok := ns.d.Notifier.(interface{ Received(id string) bool })
	return ok && n.Received(id)
}

// Withdraw removes an event that is no longer true from the queues. It reports whether somebody may have received it.
func (ns *Sender) Withdraw(id string) (received bool) {
	n, ok := ns.d.Notifier.(interface{ Withdraw(id string) bool })
	return !ok || n.Withdraw(id)
}

// HasBriefTarget reports whether some target wants brief messages.
func (ns *Sender) HasBriefTarget() bool {
	n, ok := ns.d.Notifier.(interface{ HasBriefTarget() bool })
	return ok && n.HasBriefTarget()
}

// Failures returns the targets that this agent has failed to notify for a while.
func (ns *Sender) Failures() []notify.Failure {
	if n, ok := ns.d.Notifier.(interface{ Failures() []notify.Failure }); ok {
		return n.Failures()
	}
	return nil
}

func (ns *Sender) view(f func(*ledger.State)) {
	if ns.d.Ledger != nil {
		ns.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { f(s) })
	}
}
