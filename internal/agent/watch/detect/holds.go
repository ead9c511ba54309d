package detect

import (
	"context"
	"log/slog"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// logHolds logs each of the detector's holds when it begins, when it becomes an alarm and when it
// ends, with the reason. was is the previous result and may be nil.
func (lp *Loop) logHolds(was *Result, out *detector.Output) {
	before := func(hold detector.Hold, reported []detector.Hold) detector.Hold {
		for _, h := range reported {
			if h.Reason == hold.Reason {
				return h
			}
		}
		return detector.Hold{}
	}
	for _, h := range out.Holds {
		var reported []detector.Hold
		if was != nil {
			reported = was.Output.Holds
		}
		lp.logHold("cluster", before(h, reported), h)
	}
	for i := range out.Hosts {
		j := &out.Hosts[i]
		last, _ := was.Host(j.Host)
		lp.logHold(string(j.Host), last.Hold, j.Hold)
		lp.logHold(string(j.Host), last.Quarantine, j.Quarantine)
	}
	for _, e := range out.Ended {
		host := string(e.Host)
		if host == "" {
			host = "cluster"
		}
		lp.d.Log.Info("hold ended", "of", host, "hold", e.Hold.Reason, "held_ms", (e.At - e.Hold.Since).Milliseconds(),
			"why", e.Why, "was", e.Hold.Detail)
	}
}

func (lp *Loop) logHold(of string, was, is detector.Hold) {
	if !is.Held() || (is.Reason == was.Reason && is.Alarm == was.Alarm) {
		return
	}
	level := slog.LevelInfo
	if is.Alarm {
		level = slog.LevelWarn
		lp.notifyHold(of, is)
	}
	lp.d.Log.Log(context.Background(), level, "hold", "of", of, "hold", is.Reason, "alarm", is.Alarm, "age_ms", is.Age.Milliseconds(), "detail", is.Detail)
}

// HoldOf converts a detector's hold to its public form.
func (lp *Loop) HoldOf(h detector.Hold) haven.Hold {
	if !h.Held() {
		return haven.Hold{}
	}
	return haven.Hold{Reason: h.Reason, Detail: h.Detail, Since: lp.d.Clock.TimeOf(h.Since)}
}

// notifyHold sends, on the master, a notification for a host's hold that became an alarm. Package
// recovery notifies of cluster-wide holds.
func (lp *Loop) notifyHold(of string, h detector.Hold) {
	if of == "cluster" || !lp.d.Consensus.IsMaster() {
		return
	}
	since := lp.d.Clock.TimeOf(h.Since).UTC().Format("20060102T1504Z")
	lp.d.Notices.Notify(notify.Event{
		Kind: notify.KindHoldAlarm, Host: haven.HostID(of), Hold: h.Reason, Text: plain.WithSubject(of, plain.HoldClause(haven.Hold{Reason: h.Reason, Detail: h.Detail})),
		ID: notify.NewID(notify.KindHoldAlarm, of, h.Reason, since), Audience: notify.OnlyDetailed,
	})
}
