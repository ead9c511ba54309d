package sim

import (
	"context"
	"errors"
	"log/slog"
	"time"

	keeping "github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/daemon/feeding"
	"github.com/haven-ha/haven/internal/daemon/helper"
)

// sharedState returns this boot's memory for the agent and the helper. The lock is held.
func (d *watchdog) sharedState() *feeding.State {
	if d.feeds == nil {
		d.feeds = &feeding.State{}
	}
	return d.feeds
}

// backup returns a helper's access to the device, as haven-helper builds it.
func (d *watchdog) backup(l *processRun, log *slog.Logger) *feeding.BackupFeeder {
	now := d.h.uptimeClock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lives = append(d.lives, l)
	feeds := d.sharedState()
	return &feeding.BackupFeeder{
		Feeder: feeding.Feeder{Now: now, PID: len(d.lives), HasExited: d.gone, Kill: d.killer(l)},
		Record: func() (r keeping.Record) {
			_ = d.do(l, false, func() { r = d.record }) // A dead process reads nothing.
			return r
		},
		State: func() *feeding.State { return feeds },
		FeedDevice: func(string) error {
			return watchdogHolder{d, l}.request(func() error {
				if !d.held {
					return keeping.ErrNotHeld
				}
				d.fedAt = time.Now()
				return nil
			})
		},
		Reset: d.resetter(l), Log: log,
	}
}

// disarmer returns what a stopping helper needs to disarm the device.
func (d *watchdog) disarmer(l *processRun, heartbeats *helper.Heartbeats, endFeeding func()) feeding.Disarmer {
	h, holder := d.h, watchdogHolder{d, l}
	return feeding.Disarmer{
		ExcludeAgents: func() (func(), error) {
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.agent != nil {
				return nil, errors.New("an agent has the data directory")
			}
			h.dataDirLocked.Store(true)
			return func() { h.dataDirLocked.Store(false) }, nil
		},
		Save:     func(r keeping.Record) error { return d.do(l, false, func() { d.record = r }) },
		Withdraw: heartbeats.WithdrawDeadline, EndFeeding: endFeeding,
		StopDevice: func(path string) error {
			device, err := holder.Take(path)
			if err == nil {
				err = holder.Release()
			}
			if err != nil {
				return err
			}
			return device.MagicClose()
		},
	}
}

func (d *watchdog) process(pid int) *processRun {
	d.mu.Lock()
	defer d.mu.Unlock()
	if pid < 1 || pid > len(d.lives) {
		return nil
	}
	return d.lives[pid-1]
}

func (d *watchdog) gone(pid int, _ uint64) bool {
	l := d.process(pid)
	return l == nil || l.dead()
}

func (d *watchdog) starved() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.starvedUntil)
}

// killer returns how a helper kills the agent, which systemd then restarts. No simulated helper hangs in a pet.
func (d *watchdog) killer(by *processRun) func(pid int) {
	return func(pid int) {
		h, victim := d.h, d.process(pid)
		h.mu.Lock()
		isAgent := h.agent != nil && h.agent.processRun == victim
		h.mu.Unlock()
		if isAgent && !by.dead() && !h.frozen() && !d.starved() {
			h.KillAgent()
			h.c.After(restartAfter, h.StartAgent)
		}
	}
}

// resetter returns how a process resets the machine in place of the device.
func (d *watchdog) resetter(l *processRun) func() error {
	return func() error {
		if l.gate(context.Background()) == nil && !d.starved() {
			d.h.c.After(0, func() {
				if d.h.bootIs(l.boot) {
					d.reset("it resets itself, because its watchdog is overdue")
				}
			})
		}
		return nil
	}
}

// HangInNextPet makes the agent hang between its next check and the pet, until it is killed.
func (h *Host) HangInNextPet() {
	h.watchdog.mu.Lock()
	defer h.watchdog.mu.Unlock()
	h.watchdog.hangs = true
}

func (d *watchdog) hangInPet(l *processRun) {
	d.mu.Lock()
	hangs := d.hangs
	d.hangs = false
	d.mu.Unlock()
	if hangs {
		<-l.gone
	}
}
