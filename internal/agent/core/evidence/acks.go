package evidence

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
)

// Ack records a master's answer to this agent's report.
type Ack struct {
	From haven.HostID
	Boot haven.BootID
	At   time.Time
	// KeepVMsReason is why this host must not stop its VMs if it becomes isolated, or empty.
	KeepVMsReason string
}

// AddAck records a master's answer.
func (e *Store) AddAck(heard Ack) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.lastAck.From != heard.From {
		e.previousMasterAck = e.lastAck
	}
	e.lastAck = heard
	if heard.Boot != "" { // A master reports to nobody, so without a store this is its only sign of life.
		e.LastAlive.Observe(heard.From, lastalive.Report, lastalive.Stamp{Boot: heard.Boot, At: heard.At})
	}
}

// LastAck returns the latest answer from any master.
func (e *Store) LastAck() Ack {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lastAck
}

// AckOf returns the last answer from host, if it is the latest master or the previous one.
func (e *Store) AckOf(host haven.HostID) (Ack, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, ack := range []Ack{e.lastAck, e.previousMasterAck} {
		if ack.From == host {
			return ack, true
		}
	}
	return Ack{}, false
}
