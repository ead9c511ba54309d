package labdog

import (
	"bytes"
	"sync"
	"syscall"
	"time"
)

// Limits is the range of timeouts that a device accepts.
type Limits struct{ Min, Max time.Duration }

// dog is the watchdog device without its file system interface. As in the kernel's
// watchdog core, opening it, setting a timeout and closing it without the magic
// character each count as a keepalive (a "pet").
type dog struct {
	limits  Limits
	expired func()

	mu       sync.Mutex
	timeout  time.Duration
	nowayout bool
	broken   bool    // every write fails
	opened   *handle // nil: it can be opened
	running  *time.Timer
	petted   time.Time
	pets     int
	fired    int

	model      Model
	pretimeout time.Duration // how long before the timeout the kernel panics; 0 disables it
	panics     int
}

// Model is a driver that the device imitates. The zero value is an ordinary one.
type Model string

// The models.
const (
	// HPE has a pretimeout of 9 s, as hpwdt does, which can be cleared.
	HPE Model = "hpe"
	// FixedPretimeout has a pretimeout of 9 s and refuses to clear it.
	FixedPretimeout Model = "fixed-pretimeout"
	// IPMI reports no capabilities and starts with the first pet, as ipmi_watchdog does.
	IPMI Model = "ipmi"
)

// imitate changes the model. The lock is held.
func (d *dog) imitate(m Model) {
	d.model, d.pretimeout = m, 0
	if m == HPE || m == FixedPretimeout {
		d.pretimeout = 9 * time.Second
	}
}

// handle is an open file of the device. A power cut invalidates it.
type handle struct {
	dog   *dog
	magic bool
}

func newDog(limits Limits, timeout time.Duration, expired func()) *dog {
	return &dog{limits: limits, timeout: timeout, expired: expired}
}

// pet restarts the countdown. The caller holds the lock.
func (d *dog) pet() {
	if d.running != nil {
		d.running.Stop()
	}
	d.petted = time.Now()
	d.pets++
	var own *time.Timer
	early := d.pretimeout
	if early >= d.timeout {
		early = 0
	}
	own = time.AfterFunc(d.timeout-early, func() {
		d.mu.Lock()
		current := d.running == own // else it was petted at the last moment
		if current {
			d.running = nil
			d.fired++
			if early > 0 {
				d.panics++ // A panic ends the host as a reset does.
			}
		}
		d.mu.Unlock()
		if current {
			d.expired()
		}
	})
	d.running = own
}

func (d *dog) stop() {
	if d.running != nil {
		d.running.Stop()
		d.running = nil
	}
}

func (d *dog) open() (*handle, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.opened != nil {
		return nil, syscall.EBUSY
	}
	d.opened = &handle{dog: d}
	if d.model != IPMI {
		d.pet()
	}
	return d.opened, 0
}

// valid reports whether the handle is still the device's open file. The caller holds the lock.
func (h *handle) valid() bool { return h.dog.opened == h }

func (h *handle) write(data []byte) syscall.Errno {
	h.dog.mu.Lock()
	defer h.dog.mu.Unlock()
	if !h.valid() || h.dog.broken {
		return syscall.EIO
	}
	h.magic = bytes.ContainsRune(data, 'V')
	h.dog.pet()
	return 0
}

func (h *handle) release() {
	h.dog.mu.Lock()
	defer h.dog.mu.Unlock()
	if !h.valid() {
		return
	}
	h.dog.opened = nil
	if h.magic && !h.dog.nowayout {
		h.dog.stop()
	} else {
		h.dog.pet()
	}
}

// setTimeout sets the timeout, which must be within the limits.
func (h *handle) setTimeout(t time.Duration) syscall.Errno {
	h.dog.mu.Lock()
	defer h.dog.mu.Unlock()
	if !h.valid() {
		return syscall.EIO
	}
	if t < h.dog.limits.Min || t > h.dog.limits.Max {
		return syscall.EINVAL
	}
	h.dog.timeout = t
	h.dog.pet()
	return 0
}

// setPretimeout sets the pretimeout, which must be shorter than the timeout.
func (h *handle) setPretimeout(t time.Duration) syscall.Errno {
	h.dog.mu.Lock()
	defer h.dog.mu.Unlock()
	switch {
	case !h.valid():
		return syscall.EIO
	case h.dog.model != HPE:
		return syscall.EOPNOTSUPP
	case t >= h.dog.timeout:
		return syscall.EINVAL
	}
	h.dog.pretimeout = t
	h.dog.pet()
	return 0
}

func (h *handle) left() time.Duration {
	h.dog.mu.Lock()
	defer h.dog.mu.Unlock()
	if h.dog.running == nil {
		return 0
	}
	return max(0, h.dog.timeout-time.Since(h.dog.petted))
}

// cutPower stops the watchdog and invalidates the open handle.
func (d *dog) cutPower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stop()
	d.opened = nil
	d.imitate(d.model)
}

func (d *dog) status() Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Status{
		Open: d.opened != nil, Running: d.running != nil, Timeout: d.timeout, NoWayOut: d.nowayout, Broken: d.broken,
		Pets: d.pets, Fired: d.fired, Model: d.model, Pretimeout: d.pretimeout, Panics: d.panics,
	}
}

// Status is the state of one device.
type Status struct {
	Open, Running    bool
	Timeout          time.Duration
	NoWayOut, Broken bool
	Pets, Fired      int // since it is served
	Model            Model
	Pretimeout       time.Duration
	Panics           int // how many of Fired were the pretimeout's
}

func (d *dog) set(f func(*dog)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f(d)
}
