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

// isIntermediateStep reports whether a notice only describes an intermediate step in the handling of a failure. Targets
// that want brief notifications do not get such notices. They get the two summary messages of package outage,
// and an action-required notice if an operator is needed.
func isIntermediateStep(s *ledger.State, n recovery.Notice, now time.Time) bool {
	switch n.Kind {
	case "incident-opened", "verdict-changed", "host-proved-dead", "incident-closed", "response", "fencing", "storage-cut", "vms-fenced",
		"host-readmitted", "power-on", "power-on-over", "power-on-withheld",
		"vm-ended", "vm-released", "vm-ordered", "vm-started", "vm-refused", "vm-not-awaited":
		return true
	case "vm-treated", "vm-treatment-over":
		return !n.Alarm
	case "brake-holds": // These two holds are normal at startup. If one persists, a hold-lasts notice follows.
		return holdOf(n) == haven.HoldGrace || holdOf(n) == haven.HoldObserver
	case "vm-failed", "held": // A problem with a cloud manager needs an operator, and no other notice reports it.
		return n.Advice == "" && n.DedupKey != haven.HoldPlatform
	case "fence-blocked", "blink":
		in := s.Incidents[n.Incident]
		return in != nil && len(recovery.AwaitingProof(s, in)) > 0
	case "vm-held", "hold-over":
		if holdOf(n) == haven.HoldObserver {
			return s.AlarmSentAt(notify.NewID("hold-lasts", n.DedupKey)).IsZero()
		}
		return n.Incident != "" || holdOf(n) == haven.HoldGrace || affectedByFailure(s, s.VMs[n.VM], now)
	}
	return n.HasActionNotice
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

// affectedByFailure reports whether a VM is down, has just been restarted, or is on a host in trouble.
func affectedByFailure(s *ledger.State, vm *ledger.VM, now time.Time) bool {
	if vm == nil {
		return false
	}
	h, n := s.Hosts[vm.Owner], len(vm.Outages)
	return vm.Phase != ledger.PhaseOwned || (h != nil && h.Incident != "") || (n > 0 && now.Sub(vm.Outages[n-1].Until) < 2*time.Second)
}

// prepared is a notice that has been converted to an event, but not sent yet.
type prepared struct {
	event        notify.Event
	alarm        bool
	intermediate bool
}

// prepare converts a notice to an event, and chooses its audience. Call it before the notice's commands are
// committed, because they may remove the VM or incident from the ledger. Do not call it from a Ledger.View callback.
func (ns *Sender) prepare(n recovery.Notice) prepared {
	p := prepared{event: ns.noticeEvent(n), alarm: n.Alarm}
	ns.view(func(s *ledger.State) {
		p.intermediate = isIntermediateStep(s, n, time.Now())
		repeats := time.Since(s.AlarmSentAt(p.event.ID)) < time.Duration(ns.remindEvery.Load())
		toldOtherwise := s.Level >= ledger.FailuresLevel && (p.intermediate || repeats)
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
	if ns.d.Notifier != nil && e.Audience == notify.Everyone && !p.intermediate && ns.kinds.Lookup(e.Kind).Ongoing {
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

func (ns *Sender) view(f func(*ledger.State)) {
	if ns.d.Ledger != nil {
		ns.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { f(s) })
	}
}
