package sim

import (
	"errors"
	"time"

	keeping "github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
)

var errHolderDown = errors.New("connection refused")

// watchdogHolder is haven-watchdog.service as one agent process reaches it.
type watchdogHolder struct {
	d *watchdog
	l *processRun
}

func (o watchdogHolder) request(f func() error) (err error) {
	gone := o.d.do(o.l, false, func() {
		if err = errHolderDown; !o.d.holderDown {
			err = f()
		}
	})
	return errors.Join(gone, err)
}

func (o watchdogHolder) Hold(selffence.WatchdogDevice) error {
	return o.request(func() error { o.d.held = true; return nil })
}

func (o watchdogHolder) Take(string) (selffence.WatchdogDevice, error) {
	return openWatchdog(o), o.request(func() error {
		if !o.d.held {
			return keeping.ErrNotHeld
		}
		o.d.by = o.l
		return nil
	})
}

func (o watchdogHolder) Release() error {
	o.d.mu.Lock()
	held := o.d.held
	o.d.mu.Unlock()
	if !held {
		return nil
	}
	return o.request(func() error { o.d.held = false; return nil })
}

// HolderDown makes the watchdog's holder refuse requests, or answer again. What it holds stays open.
func (h *Host) HolderDown(down bool) {
	h.watchdog.mu.Lock()
	defer h.watchdog.mu.Unlock()
	h.watchdog.holderDown = down
}

// WorstLastPet makes the reset as late as it can be when the host next loses every path: the last pet
// stalls until the device almost fires, and the agent is killed just before it would fire again.
// Haven cannot reset the machine meanwhile, so only the device keeps the deadline.
func (h *Host) WorstLastPet() {
	h.watchdog.mu.Lock()
	defer h.watchdog.mu.Unlock()
	h.watchdog.worst = true
}

// delayPet carries out WorstLastPet, between the agent's check and its pet.
func (d *watchdog) delayPet(l *processRun) {
	const brink = 20 * time.Millisecond
	d.mu.Lock()
	r, timeout, left := d.record, d.countdown(), d.untilReset()
	worst := d.worst
	d.mu.Unlock()
	if !worst || d.h.c.ended.Load() {
		return
	}
	h := d.h
	h.mu.Lock()
	uptime := time.Since(h.onAt)
	h.mu.Unlock()
	if uptime-r.LastAlive < r.Silence {
		return
	}
	d.mu.Lock()
	d.worst, d.starvedUntil = false, time.Now().Add(3*timeout)
	d.mu.Unlock()
	h.c.After(left-brink+timeout-brink, func() {
		if !l.dead() && !h.c.ended.Load() {
			h.KillAgent()
			h.c.After(timeout, h.StartAgent)
		}
	})
	timer := time.NewTimer(left - brink)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-l.gone:
	}
}
