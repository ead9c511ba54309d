// Package takeover decides what a cloud manager (OpenStack Nova or CloudStack) is asked to do: mark a dead host
// down, recover its guests, clear the mark when the host is back, and restart guests that crashed. A guest is a VM
// that belongs to the manager, and a takeover is the recovery of one dead host's guests.
//
// Like package recovery, it does no I/O and derives each action from the current state. Every call that changes
// something follows a fresh read of the manager's state, and is recorded in the ledger before it is sent. A new
// master therefore continues without repeating a call.
package takeover

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/vmrestart"
)

// Key names what a Read or a Send is about: a host, or one of its guests. Only one request per key runs at a time.
type Key struct {
	Host  haven.HostID
	Guest string     // a guest to recover
	VM    haven.VMID // a guest to restart
}

// Read is a question to the manager.
type Read struct {
	Key
	Name string // the manager's name for the host
	// These select what is read.
	OfHost, OfGuests bool
	OfGuest          *vmrestart.Guest
	Job              string // the manager's job for the latest call about the guest or, without a guest, the host
	// Reported are guests that the host last reported. They are looked up by ID if the manager does not list them
	// there.
	Reported []haven.VMID
}

// Send is a call that changes something in the manager. It may be sent only once the ledger has accepted Record.
type Send struct {
	Key
	Record ledger.BeginPlatformCall
	Call   vmrestart.Call
}

// Result is the outcome of a Read or a Send. Each produces exactly one.
type Result struct {
	Key
	Err      error
	State    vmrestart.PlatformHost
	Guests   []vmrestart.Guest
	Progress vmrestart.Progress
	Job      string
	// Departed are those of Read.Reported that have left the host.
	Departed []vmrestart.Guest
	// JobFailure is the error of a host's job.
	JobFailure string
}

// Input is what the machine knows besides the ledger.
type Input struct {
	Now    time.Time
	Self   haven.HostID
	Term   haven.Term
	Config *config.Config
	// Recovery has the rules for dark hosts.
	Recovery recovery.Config
	Hosts    map[haven.HostID]recovery.HostView
	Results  []Result
}

// Output is what the machine wants done. Commands are committed before the records of Sends.
type Output struct {
	Commands []ledger.Command
	Sends    []Send
	Reads    []Read
	Notices  []recovery.Notice
	Wake     time.Duration // the latest time for the next step
}

// Machine makes the decisions of one master in one term.
type Machine struct {
	in  Input
	out Output
	// state is the ledger in the current step, and knownHosts what is known about its hosts; see known.
	state      *ledger.State
	knownHosts map[haven.HostID]*knowledge.Host
	// began is the time of the first step.
	began time.Time

	tracks map[Key]*track
	// calls is the number of the latest call that was decided about each host.
	calls map[haven.HostID]uint64
	// pausedUntil is when a rate limit ends.
	pausedUntil time.Time
	// waits is why each open takeover does not advance, in this step.
	waits map[haven.IncidentID]haven.Hold
	// running are the guests that this master saw running, and that have not been stopped since.
	running map[haven.HostID]map[haven.VMID]bool
}

// New returns a machine for a master that has just been elected.
func New() *Machine {
	return &Machine{tracks: map[Key]*track{}, calls: map[haven.HostID]uint64{}, running: map[haven.HostID]map[haven.VMID]bool{}}
}

// Step runs one round of decisions. It only reads the state.
func (m *Machine) Step(s *ledger.State, in Input) Output {
	m.in = in
	m.out = Output{Wake: time.Second}
	m.waits = map[haven.IncidentID]haven.Hold{}
	m.state = s
	m.knownHosts = map[haven.HostID]*knowledge.Host{}
	if m.began.IsZero() {
		m.began = in.Now
	}
	for _, r := range in.Results {
		m.takeResult(r)
	}
	m.recordOutcomes(s)
	due := m.dueIncidents(s)
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		if len(due[id]) > 0 {
			m.stepIncidents(s, h, due[id])
		} else {
			m.clearMark(s, h)
		}
		m.restartGuests(s, h)
	}
	m.recoverGuests(s)
	for _, id := range s.HostIDs() {
		for _, in := range due[id] {
			m.recordHold(in)
		}
	}
	m.prune()
	return m.out
}

func (m *Machine) cfg() *config.Platform { return &m.in.Config.Platform }

func (m *Machine) propose(c ledger.Command) { m.out.Commands = append(m.out.Commands, c) }

func (m *Machine) notice(n recovery.Notice) { m.out.Notices = append(m.out.Notices, n) }

func (m *Machine) entry(format string, args ...any) ledger.Entry {
	return ledger.Entry{At: m.in.Now, Term: m.in.Term, By: m.in.Self, What: fmt.Sprintf(format, args...)}
}

// reached reports whether a time has come, and otherwise requests a step for it.
func (m *Machine) reached(t time.Time) bool {
	left := t.Sub(m.in.Now)
	if left > 0 {
		m.out.Wake = min(m.out.Wake, left)
	}
	return left <= 0
}

// usesSameManager reports whether a host is still configured for the cloud manager with which its takeover began.
func (m *Machine) usesSameManager(h *ledger.Host) bool {
	return m.in.Config.PlatformName(h.ID) != "" && m.cfg().Type == h.Takeover().Manager
}
