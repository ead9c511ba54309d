package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// ShutdownPhase is how far a cluster shutdown has got.
type ShutdownPhase string

// The phases, in order.
const (
	ShutdownStopping    ShutdownPhase = "stopping"     // the VMs shut down
	ShutdownPoweringOff ShutdownPhase = "powering-off" // the hosts power off, or are off
	ShutdownStarting    ShutdownPhase = "starting"     // the VMs wait for the hosts to return
	ShutdownOver        ShutdownPhase = "over"
)

// forShutdown is the Maintenance.PlannedWorkID of a cluster shutdown.
const forShutdown = "shutdown"

// BeginShutdown starts a cluster shutdown. All hosts are in maintenance until it is over, so none is
// fenced and no VM is started or migrated.
type BeginShutdown struct {
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
	// GuestTimeout is the time for all guests together. StartWait is how long VMs wait for missing
	// hosts when power has returned.
	GuestTimeout time.Duration `json:"guest_timeout"`
	StartWait    time.Duration `json:"start_wait"`
	// WaitForGuests says that no guest is forced off. GuestTimeout then only paces the order of the guests, and
	// bounds the wait for hosts that are booting. A later request without it ends that wait after its own timeout.
	WaitForGuests bool `json:"wait_for_guests,omitempty" level:"8"`
}

// Shutdown is the record of the latest 'haven cluster shutdown'.
type Shutdown struct {
	BeginShutdown
	// Boots are those to be powered off: the ones at the request, and those of JoinShutdown. No witness
	// is among them, because it may be at another site.
	Boots map[haven.HostID]haven.BootID `json:"boots"`
	Phase ShutdownPhase                 `json:"phase"`
	Since time.Time                     `json:"since"` // when the phase began
}

// AdvanceShutdown records the next phase of the shutdown that began at Begun.
type AdvanceShutdown struct {
	Begun time.Time     `json:"begun"`
	From  ShutdownPhase `json:"from"`
	To    ShutdownPhase `json:"to"`
	At    time.Time     `json:"at"`
}

func (BeginShutdown) kind() string   { return "begin-shutdown" }
func (AdvanceShutdown) kind() string { return "advance-shutdown" }
func (BeginShutdown) since() int     { return rolloutLevel }
func (AdvanceShutdown) since() int   { return rolloutLevel }

// Active reports whether a shutdown keeps the VMs down. It may be nil.
func (d *Shutdown) Active() bool { return d != nil && d.Phase != ShutdownOver }

// GoingDown reports whether the VMs are stopping or the hosts are powering off. It may be nil.
func (d *Shutdown) GoingDown() bool {
	return d != nil && (d.Phase == ShutdownStopping || d.Phase == ShutdownPoweringOff)
}

// AwaitsGuests reports whether the VMs are stopping, and may take any time for that. It may be nil.
func (d *Shutdown) AwaitsGuests() bool {
	return d != nil && d.Phase == ShutdownStopping && d.WaitForGuests
}

// PowersOff reports whether a host is to power off now. The shutdown may be nil.
func (d *Shutdown) PowersOff(h *Host) bool {
	return d != nil && d.Phase == ShutdownPoweringOff && h.Boot != "" && d.Boots[h.ID] == h.Boot
}

// RunningBoots returns the boots of the hypervisors that are not confirmed off.
func (s *State) RunningBoots() map[haven.HostID]haven.BootID {
	boots := map[haven.HostID]haven.BootID{}
	for _, id := range s.HostsThatMayHaveVMs() {
		boots[id] = s.Hosts[id].Boot
	}
	return boots
}

// maintenance returns the Maintenance that the shutdown sets on hosts. It excludes unprotected VMs, so
// that they keep their autostart.
func (d *Shutdown) maintenance() *Maintenance {
	return &Maintenance{By: d.By, At: d.At, Reason: "cluster shutdown", VMs: MaintenanceShutdown, PlannedWorkID: forShutdown}
}

func errShuttingDown() error {
	return reject("a cluster shutdown is in progress; wait for its end, or run 'haven cluster start'")
}

// repeats reports whether the cluster is going down already. Each host's UPS monitor may ask.
func (c BeginShutdown) repeats(d *Shutdown) bool {
	return d != nil && (d.At.Equal(c.At) || d.GoingDown())
}

// setsDeadline reports whether the request gives a timeout to a shutdown that waits for its guests. A UPS whose
// battery runs low must not wait for them.
func (c BeginShutdown) setsDeadline(d *Shutdown) bool {
	return d.AwaitsGuests() && !c.WaitForGuests
}

func (c BeginShutdown) apply(s *State, _ Position) error {
	switch {
	case c.By == "":
		return reject("no operator is named")
	case c.setsDeadline(s.Shutdown):
		d := *s.Shutdown
		d.WaitForGuests = false
		d.GuestTimeout = max(0, c.At.Sub(d.At)) + c.GuestTimeout
		s.Shutdown = &d
		return nil
	case c.repeats(s.Shutdown):
		return nil
	}
	s.Shutdown = &Shutdown{BeginShutdown: c, Boots: s.RunningBoots(), Phase: ShutdownStopping, Since: c.At}
	s.interruptRoll(RollPaused, "the cluster was shut down", c.At)
	for _, h := range s.Hosts {
		if h.Maintenance == nil {
			h.Maintenance = s.Shutdown.maintenance()
		}
	}
	return nil
}

func (c AdvanceShutdown) apply(s *State, _ Position) error {
	order := []ShutdownPhase{ShutdownStopping, ShutdownPoweringOff, ShutdownStarting, ShutdownOver}
	switch d := s.Shutdown; {
	case d == nil || !d.At.Equal(c.Begun):
		return reject("that cluster shutdown is not in progress")
	case d.Phase == c.To:
		return nil
	case d.Phase != c.From || slices.Index(order, c.To) < slices.Index(order, c.From):
		return reject("the cluster shutdown is in the phase %s now", d.Phase)
	case c.To == ShutdownOver:
		s.endShutdown(c.At)
	default:
		s.Shutdown = &Shutdown{BeginShutdown: d.BeginShutdown, Boots: d.Boots, Phase: c.To, Since: c.At}
	}
	return nil
}

// endShutdown lets the VMs start. A host that was in maintenance before stays in it.
func (s *State) endShutdown(at time.Time) {
	if d := s.Shutdown; d.Active() {
		for _, h := range s.Hosts {
			s.noteLateShutdowns(h, at)
		}
		s.Shutdown = &Shutdown{BeginShutdown: d.BeginShutdown, Boots: d.Boots, Phase: ShutdownOver, Since: at}
		for _, vm := range s.VMs {
			if vm.Phase == PhaseFreed {
				vm.QueuedAt = at // The timeouts of start_after count from here.
			}
		}
	}
	for _, h := range s.Hosts {
		if h.Maintenance != nil && h.Maintenance.PlannedWorkID == forShutdown {
			h.Maintenance = nil
		}
	}
}

func (c BeginShutdown) events(s *State) []Event {
	if c.setsDeadline(s.Shutdown) {
		return operatorEvent(c.At, "", "", c.Reason, "%s gave the guests %s more to shut down", c.By, plain.Duration(c.GuestTimeout))
	}
	if c.repeats(s.Shutdown) {
		return nil
	}
	return operatorEvent(c.At, "", "", c.Reason, "%s began to shut the cluster down", c.By)
}

func (c AdvanceShutdown) events(s *State) []Event {
	if s.Shutdown == nil || s.Shutdown.Phase != c.From {
		return nil
	}
	return singleEvent(Event{Kind: "shutdown-progress", At: c.At, Text: map[ShutdownPhase]string{
		ShutdownPoweringOff: "the hosts are powering off",
		ShutdownStarting:    "the cluster is starting after its shutdown",
		ShutdownOver:        "the cluster shutdown is over, and the VMs may start",
	}[c.To]})
}
