package selffence

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// superviseWatchdog saves the record and reports problems.
func (gd *Guard) superviseWatchdog(ctx context.Context) {
	started := time.Now()
	k := gd.Watchdog
	var saved watchdog.Record
	var version uint64
	var last watchdog.Output
	var failing error
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	hangs := 0 // consecutive checks that found the device blocked; one alone may be a stall of this process
	for {
		select {
		case <-ctx.Done():
			// The agent exits as soon as the device is off. The next one must not believe that it still runs.
			if out := k.Out.Load(); !out.Record.Armed && out.Version != version {
				if err := k.d.Save(out.Record); err != nil {
					gd.d.Log.Warn("cannot record that the watchdog is stopped", "error", err)
				}
			}
			return
		case <-tick.C:
			k.noteMirrors(gd.d.Heartbeats.Snapshots())
			gd.standByIfLastHost(started)
			since := k.blockedFor()
			if hangs++; since == 0 {
				hangs = 0
			}
			if hangs == 2 {
				last.Trouble = stuckText(since) // The next output clears it.
				gd.reportWatchdogProblem(fmt.Sprintf("the watchdog of %s: %s; the host will be RESET if this lasts", gd.d.Host, last.Trouble))
			}
			continue
		case <-k.output:
		}
		hangs = 0
		out := *k.Out.Load()
		if out.Version != version || out.LastAlive-saved.LastAlive >= time.Second/2 {
			err := k.d.Save(out.Record)
			if err == nil {
				saved, version = out.Record, out.Version
				k.update(func(in *watchdog.Input) { in.Saved = version })
			} else if failing == nil {
				gd.reportWatchdogProblem(fmt.Sprintf("the watchdog of %s is not armed as configured: %v", gd.d.Host, err))
			}
			failing = err
		}
		gd.announceWatchdog(&last, out)
	}
}

func stuckText(since time.Duration) string {
	return fmt.Sprintf("a call to the device has been blocked for %s, so it is not being petted", since.Round(time.Second))
}

// announceWatchdog logs changes of state and notifies operators of problems.
func (gd *Guard) announceWatchdog(last *watchdog.Output, out watchdog.Output) {
	if out.State != last.State {
		gd.d.Log.Info("watchdog", "state", out.State, "standby", gd.Watchdog.StandbyReason(),
			"device", out.Record.Device, "timeout", out.Record.Timeout, "silence", out.Record.Silence, "kept_open", out.Record.Held)
	}
	silent := func(s watchdog.State) bool { return s == watchdog.Silent || s == watchdog.Orphan }
	left := max(0, out.Resets-gd.d.Boottime()).Round(time.Second)
	switch {
	case out.State == watchdog.Silent && last.State != watchdog.Silent:
		gd.reportWatchdogProblem(fmt.Sprintf("%s has reached neither the master nor a store for %s: its watchdog will RESET it in %s, unless a master answers or a heartbeat is written",
			gd.d.Host, (gd.d.Boottime() - out.LastAlive).Round(time.Second), left))
	case out.State == watchdog.Orphan && last.State != watchdog.Orphan:
		gd.d.Log.Warn("a previous agent process left the watchdog armed; this one takes it over once a master has answered or a heartbeat is written")
	case out.Trouble != "" && out.Trouble != last.Trouble:
		gd.reportWatchdogProblem(fmt.Sprintf("the watchdog of %s: %s", gd.d.Host, out.Trouble))
	case out.Trouble == "" && !silent(out.State) && (last.Trouble != "" || last.State == watchdog.Silent):
		gd.d.Log.Info("the watchdog works again", "state", out.State)
		gd.d.Notices.Notify(notify.Event{
			Kind: notify.KindWatchdogWorks, Host: gd.d.Host, Text: fmt.Sprintf("the watchdog of %s works again (%s)", gd.d.Host, out.State),
			ID: notify.NewID(notify.KindWatchdogWorks, string(gd.d.Host), time.Now().UTC().Format(time.RFC3339)),
		})
	}
	*last = out
}

func (gd *Guard) reportWatchdogProblem(text string) {
	gd.d.Log.Error("watchdog trouble", "trouble", text)
	gd.d.Notices.Notify(notify.Event{
		Kind: notify.KindWatchdogTrouble, Host: gd.d.Host, Text: text,
		ID: notify.NewID(notify.KindWatchdogTrouble, string(gd.d.Host), time.Now().UTC().Format(time.RFC3339)),
	})
}

// ViewWatchdog returns the watchdog's status, or nil if none is configured or left armed.
func (gd *Guard) ViewWatchdog() *client.WatchdogView {
	if gd.Watchdog == nil || gd.Watchdog.idle.Load() {
		return nil
	}
	out := gd.Watchdog.Out.Load()
	if gd.Watchdog.d.TermsOf != nil && gd.Watchdog.terms.Load() == nil && out.State == watchdog.Off {
		return nil // The settings switched it off.
	}
	now := gd.d.Boottime()
	v := &client.WatchdogView{State: string(out.State), Device: out.Record.Device, Declared: out.Record.Declared, Agreed: out.Agreed, Why: out.Trouble}
	v.Standby = gd.Watchdog.StandbyReason()
	if since := gd.Watchdog.blockedFor(); since > 0 {
		v.Why = stuckText(since)
	}
	if out.LastAlive > 0 {
		v.LifeAge = client.MillisOf(now - out.LastAlive)
	}
	if out.Resets > 0 {
		v.ResetsIn = client.MillisOf(max(0, out.Resets-now))
	}
	return v
}

// measureWatchdog registers the watchdog's metrics.
func (gd *Guard) measureWatchdog(m *prom.Metrics) {
	if gd.Watchdog == nil {
		return
	}
	m.GaugesFunc("watchdog_armed", "1 while this host's watchdog is armed and fed, 0 while it is configured but not. Absent while it is on standby.",
		nil, func(emit func(float64, ...string)) {
			s := gd.Watchdog.Out.Load().State
			wanted := gd.Watchdog.terms.Load() != nil && gd.Watchdog.StandbyReason() == ""
			if armed := gd.Watchdog.blockedFor() == 0 && (s == watchdog.Armed || s == watchdog.Disarming); armed || wanted {
				emit(prom.Bool(armed))
			}
		})
	m.GaugesFunc("watchdog_life_age_seconds", "Time since this host's last acknowledged report or written heartbeat, as counted for its watchdog.",
		nil, func(emit func(float64, ...string)) {
			if out := gd.Watchdog.Out.Load(); out.LastAlive != 0 {
				emit((gd.d.Boottime() - out.LastAlive).Seconds())
			}
		})
}
