package libvirt

import (
	"sync"

	lv "github.com/digitalocean/go-libvirt"
)

// Events, as numbered in libvirt's remote_protocol.x.
const (
	procLifecycleEv = 318
	procIterationEv = 359
)

// pauseWatch finds out whether a user paused a VM during its migration, in which case the
// target must not resume it.
//
// libvirt reports a user's pause with the same state, reason and event as QEMU's own pause for
// the switch-over. They differ in the number of memory passes that follow: exactly one after
// QEMU's pause, but at least two after a user's, because QEMU needs one to decide to switch over.
// A stall at the switch-over adds no pass: QEMU's timer for periodic passes stops with the guest.
type pauseWatch struct {
	mu     sync.Mutex
	paused bool
	passes int // since the pause
	// onSleep, if set, is called whenever the guest is found suspended to memory.
	onSleep func()
}

// subscribe asks for the events of a domain. The connection must pass them to record.
func (w *pauseWatch) subscribe(l *lv.Libvirt, d lv.Domain) error {
	for _, id := range []lv.DomainEventID{lv.DomainEventIDLifecycle, lv.DomainEventIDMigrationIteration} {
		if _, err := l.ConnectDomainEventCallbackRegisterAny(int32(id), lv.OptDomain{d}); err != nil {
			return err
		}
	}
	state, _, err := l.DomainGetState(d, 0)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.paused = w.paused || lv.DomainState(state) == lv.DomainPaused
	if lv.DomainState(state) == lv.DomainPmsuspended {
		w.noteSleep()
	}
	return err
}

func (w *pauseWatch) noteSleep() {
	if w.onSleep != nil {
		w.onSleep()
	}
}

func (w *pauseWatch) record(procedure uint32, body []byte) {
	r := xdrReader{rest: body}
	r.number() // the callback's ID
	r.text()   // the domain's name
	r.take(len(lv.UUID{}))
	r.number() // the domain's ID
	event, detail := lv.DomainEventType(r.number()), lv.DomainEventSuspendedDetailType(r.number())

	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case procedure == procIterationEv && w.paused:
		w.passes++
	case procedure != procLifecycleEv || r.truncated:
	case event == lv.DomainEventSuspended:
		w.paused, w.passes = detail == lv.DomainEventSuspendedPaused || detail == lv.DomainEventSuspendedMigrated, 0
	case event == lv.DomainEventResumed:
		w.paused, w.passes = false, 0
	case event == lv.DomainEventPmsuspended:
		w.noteSleep()
	}
}

// byUser reports whether a user paused the VM. The result is valid once the migration has completed.
func (w *pauseWatch) byUser() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.passes > 1
}
