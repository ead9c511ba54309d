package sim

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	keeping "github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/feeding"
	"github.com/haven-ha/haven/internal/ledger"
)

// Timings of the simulated watchdogs.
const (
	watchdogTimeout      = 4 * time.Second
	watchdogSilence      = 12 * time.Second
	fastTimeout          = 8 * time.Second
	fastSilence          = 3 * time.Second
	deviceDefaultTimeout = 60 * time.Second // applies until a timeout is set
)

// watchdog simulates a hardware watchdog, which reboots the machine unless it is fed in time. It keeps
// counting while the machine is frozen, and after the process that opened it is killed.
type watchdog struct {
	h        *Host
	replaced atomic.Pointer[Chip]

	mu         sync.Mutex
	armed      bool
	timeout    time.Duration
	fedAt      time.Time
	by         *processRun // the process that has the device open
	held       bool        // the holder has it open too, so that an agent's close is not the last
	holderDown bool
	worst      bool // see Host.WorstLastPet
	gen        int  // incremented to end an earlier watch goroutine
	record     keeping.Record
	lives      []*processRun // of agents and helpers, by process number, from 1
	feeds      *feeding.State
	// starvedUntil is when Haven's processes can again kill each other or reset the machine; see Host.WorstLastPet.
	starvedUntil time.Time
	hangs        bool // see Host.HangInNextPet
}

var (
	errWatchdogBusy   = errors.New("device or resource busy")
	errWatchdogClosed = errors.New("file already closed")
)

// deps returns the watchdog dependencies of one agent process.
func (d *watchdog) deps(l *processRun) *selffence.Watchdog {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lives = append(d.lives, l)
	left := d.record
	if left.Boot != l.boot {
		left = keeping.Record{}
	}
	pid := len(d.lives)
	terms := keeping.Terms{Device: "dog", Timeout: watchdogTimeout, Silence: watchdogSilence}
	if d.h.c.s.FastWatchdogs {
		terms = keeping.Terms{Device: "dog", Timeout: fastTimeout, Silence: fastSilence, KeepOpen: true}
	}
	terms.Shared = true
	feeds := d.sharedState()
	return &selffence.Watchdog{
		Share: func() *feeding.State { return feeds }, Gone: d.gone, Kill: d.killer(l), Reset: d.resetter(l),
		Terms: &terms, TermsOf: watchdogTerms, Holder: watchdogHolder{d, l},
		Open: func(string, bool) (selffence.WatchdogDevice, error) { return d.open(l) },
		Left: left,
		Save: func(r keeping.Record) error {
			return d.do(l, false, func() { d.record = r })
		},
		Self: keeping.Record{Boot: l.boot, PID: pid, Started: uint64(pid)},
	}
}

// watchdogTerms converts the watchdog settings to Terms. It returns nil if no device is configured.
func watchdogTerms(w config.Watchdog, _ keeping.Record) *keeping.Terms {
	if w.Device == "" {
		return nil
	}
	return &keeping.Terms{Device: "dog", Timeout: w.Timeout, Silence: w.Silence, KeepOpen: w.KeepOpen, Shared: true}
}

// do calls f under the lock, unless process l is dead. If open is set, l must have the device open.
func (d *watchdog) do(l *processRun, open bool, f func()) error {
	if err := l.gate(context.Background()); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case l.dead():
		return errGone
	case open && d.by != l:
		return errWatchdogClosed
	}
	f()
	return nil
}

func (d *watchdog) open(l *processRun) (selffence.WatchdogDevice, error) {
	busy := false
	err := d.do(l, false, func() {
		if busy = d.held || d.by != nil && !d.by.dead(); busy {
			return
		}
		d.by, d.fedAt = l, time.Now()
		if !d.armed {
			d.armed = true
			if d.timeout == 0 {
				d.timeout = deviceDefaultTimeout
			}
			d.gen++
			gen := d.gen
			d.h.c.wg.Go(func() { d.watch(gen) })
		}
	})
	if busy {
		err = errWatchdogBusy
	}
	if err != nil {
		return nil, err
	}
	return openWatchdog{d, l}, nil
}

// watch resets the machine when the timeout expires. It returns early if the device is disarmed.
func (d *watchdog) watch(gen int) {
	for {
		d.mu.Lock()
		over := !d.armed || d.gen != gen
		left := d.untilReset()
		fires := !over && left <= 0
		if fires {
			d.armed = false
		}
		d.mu.Unlock()
		switch {
		case over:
			return
		case fires:
			d.fire()
			return
		}
		timer := time.NewTimer(min(left, 100*time.Millisecond)) // the timeout may get shorter
		select {
		case <-timer.C:
		case <-d.h.c.quit:
			timer.Stop()
			return
		}
	}
}

// fire resets the machine.
func (d *watchdog) fire() { d.reset("its watchdog resets it") }

func (d *watchdog) reset(text string) {
	h := d.h
	if h.Boot() == "" {
		return
	}
	h.c.emit(Event{What: WatchdogFired, Host: h.ID, Text: text})
	h.powerLost("reset by its watchdog")
	if h.broken.Load() {
		h.BMC.recordPower(true) // It has power, and hangs in its firmware.
	}
	h.mu.Lock()
	off := h.keptOff
	h.mu.Unlock()
	if !off {
		h.PowerOn()
	}
}

// powerLost disarms the device and clears its state.
func (d *watchdog) powerLost() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.armed, d.held, d.timeout, d.by, d.record = false, false, 0, nil, keeping.Record{}
	d.feeds, d.starvedUntil = nil, time.Time{}
	d.gen++
}

// left closes the device on behalf of a dead process, as the kernel does. The close may feed the watchdog.
func (d *watchdog) left(l *processRun) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.by == l {
		d.closed()
	}
}

// closed ends the agent's use of the device. Only the last close feeds it. The caller holds the lock.
func (d *watchdog) closed() {
	if d.by = nil; !d.held {
		d.fedAt = time.Now()
	}
}

// openWatchdog is a device that one process has open.
type openWatchdog struct {
	d *watchdog
	l *processRun
}

func (o openWatchdog) SetTimeout(t time.Duration) (time.Duration, error) {
	return t, o.d.do(o.l, true, func() { o.d.timeout, o.d.fedAt = t, time.Now() })
}

func (o openWatchdog) Timeout() (t time.Duration, err error) {
	err = o.d.do(o.l, true, func() { t = o.d.timeout })
	return t, err
}

func (o openWatchdog) Pet() error {
	o.d.delayPet(o.l)
	o.d.hangInPet(o.l)
	return o.d.do(o.l, true, func() { o.d.fedAt = time.Now() })
}

func (o openWatchdog) MagicClose() error {
	return o.d.do(o.l, true, func() {
		if o.d.by = nil; !o.d.held { // Only the last close stops it.
			o.d.armed = false
			o.d.gen++
		}
	})
}

func (o openWatchdog) Close() error {
	return o.d.do(o.l, true, o.d.closed)
}

// declared reports whether the ledger records an armed watchdog for every host that should have one.
func (c *Cluster) declared() bool {
	if !c.s.Watchdogs || c.s.NoHeartbeats || len(c.memberHypervisors()) < 2 { // Without a store or a second host, no watchdog is armed.
		return true
	}
	n := 0
	c.Ledger(func(s *ledger.State) {
		for _, h := range s.Hosts {
			if h.Watchdog.Armed() {
				n++
			}
		}
	})
	return n == len(c.memberHypervisors())
}

// Silence cuts a running machine off from the network and the stores, and its guests from their clients. Its BMC
// stays reachable.
func (c *Cluster) Silence(h *Host, on bool) {
	c.Isolate(h, on)
	h.unplugUplink(on)
	fault := StoreFault("")
	if on {
		fault = StoreHangs
	}
	c.Store(h, fault)
}

// WatchdogRuns reports whether the machine's watchdog device is counting.
func (h *Host) WatchdogRuns() bool {
	h.watchdog.mu.Lock()
	defer h.watchdog.mu.Unlock()
	return h.watchdog.armed
}
