package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// RollState is the overall state of a roll. A roll updates or reboots the hosts one at a time.
type RollState string

// The states of a roll.
const (
	RollRunning   RollState = "running"
	RollPaused    RollState = "paused"
	RollDone      RollState = "done"
	RollCancelled RollState = "cancelled"
)

// RollStep is what a roll does with its current host.
type RollStep string

// The steps, in order. The host is in maintenance from RollDrain to RollCheck.
const (
	RollPrepare RollStep = "prepare"
	RollDrain   RollStep = "drain"
	RollRun     RollStep = "run"
	RollReboot  RollStep = "reboot"
	RollReady   RollStep = "ready"
	RollCheck   RollStep = "check"
	RollReturn  RollStep = "return"
)

// RollSpec is what an operator asked of 'haven roll'. It never changes.
type RollSpec struct {
	ID     string    `json:"id"`
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
	// Hosts are in the planned order.
	Hosts  []haven.HostID `json:"hosts"`
	Run    []string       `json:"run,omitempty"`
	Check  []string       `json:"check,omitempty"`
	Reboot bool           `json:"reboot,omitempty"`
	// Stop are the VMs that are shut down instead of migrated.
	Stop        []haven.VMID  `json:"stop,omitempty"`
	RunTimeout  time.Duration `json:"run_timeout"`
	BootTimeout time.Duration `json:"boot_timeout"`
	// Accepted are the readiness problems that existed at the start. The roll does not wait for them.
	Accepted []string `json:"accepted,omitempty"`
}

// RollProgress is where a roll is.
type RollProgress struct {
	// Revision counts the changes, so that the master and an operator cannot overwrite each other's.
	Revision int          `json:"revision"`
	State    RollState    `json:"state"`
	Host     haven.HostID `json:"host,omitempty"`
	Step     RollStep     `json:"step,omitempty"`
	// Boot is the host's boot when the step began. A program or a reboot is only for that boot.
	Boot haven.BootID `json:"boot,omitempty"`
	// Job numbers the runs of programs. A host starts each at most once.
	Job   int       `json:"job,omitempty"`
	Since time.Time `json:"since"`
	// Why is the reason for a pause. JobFailed is set if the program failed or its result is lost.
	Why       string `json:"why,omitempty"`
	JobFailed bool   `json:"job_failed,omitempty"`
	// Skipped is set once an operator has skipped a step of this host.
	Skipped bool `json:"skipped,omitempty"`
	// HoldsLevel keeps the ledger level from rising, so that the hosts can still be downgraded.
	HoldsLevel bool `json:"holds_level,omitempty"`
}

// Rollout is the record of the latest 'haven roll'.
type Rollout struct {
	RollSpec
	RollProgress
	// Finished are the hosts that the roll has passed, and Incomplete those of them with a skipped step.
	Finished   []haven.HostID `json:"finished,omitempty"`
	Incomplete []haven.HostID `json:"incomplete,omitempty"`
}

// Active reports whether a roll is running or paused. It may be nil.
func (r *Rollout) Active() bool { return r != nil && (r.State == RollRunning || r.State == RollPaused) }

// OwnsMaintenanceOf reports whether a host is in the maintenance that this roll set. The roll may be nil.
func (r *Rollout) OwnsMaintenanceOf(h *Host) bool {
	return r != nil && h != nil && h.Maintenance != nil && h.Maintenance.PlannedWorkID == r.ID
}

// HasPlannedWork reports whether a roll or a cluster shutdown is in progress.
func (s *State) HasPlannedWork() bool { return s.Rollout.Active() || s.Shutdown.Active() }

// EndsMaintenance reports whether planned work will end a host's maintenance by itself. The host may be nil.
func (s *State) EndsMaintenance(h *Host) bool {
	switch {
	case h == nil || h.Maintenance == nil:
		return false
	case h.Maintenance.PlannedWorkID == forShutdown: // It ends when the cluster resumes.
		return true
	default: // A roll ends only the maintenance that it set, and only that of its current host.
		r := s.Rollout
		return r.Active() && r.OwnsMaintenanceOf(h) && r.Host == h.ID
	}
}

// MaintenanceOf returns what a host's maintenance does with one of its VMs.
func (s *State) MaintenanceOf(h *Host, vm *VM) MaintenanceVMs {
	switch {
	case !h.Maintenance.Covers(vm):
		return MaintenanceLeave
	case s.Shutdown.Active(), s.Rollout.OwnsMaintenanceOf(h) && slices.Contains(s.Rollout.Stop, vm.ID):
		return MaintenanceShutdown
	}
	return h.Maintenance.VMs
}

// BeginRoll starts a roll at the first of its hosts.
type BeginRoll struct{ RollSpec }

// AdvanceRoll records a roll's next step, pause or end, and begins or ends the maintenance that goes with it.
type AdvanceRoll struct {
	ID string `json:"id"`
	RollProgress
}

func (BeginRoll) kind() string   { return "begin-roll" }
func (AdvanceRoll) kind() string { return "advance-roll" }
func (BeginRoll) since() int     { return rolloutLevel }
func (AdvanceRoll) since() int   { return rolloutLevel }

// CheckNoPlannedWork returns a rejection while a roll or a cluster shutdown is in progress.
func (s *State) CheckNoPlannedWork() error {
	if s.Shutdown.Active() {
		return errShuttingDown()
	}
	if r := s.Rollout; r.Active() {
		return reject("the roll that %s started is %s; see 'haven roll status', or end it with 'haven roll cancel'", r.By, r.State)
	}
	return nil
}

func (c BeginRoll) apply(s *State, _ Position) error {
	switch {
	case s.Rollout != nil && s.Rollout.ID == c.ID && s.Rollout.At.Equal(c.At):
		return nil
	case c.By == "":
		return reject("no operator is named")
	case c.ID == "" || len(c.Hosts) == 0:
		return reject("a roll needs an ID and at least one host")
	case s.HasPlannedWork():
		return s.CheckNoPlannedWork()
	}
	s.Rollout = &Rollout{RollSpec: c.RollSpec, State: RollRunning, Host: c.Hosts[0], Step: RollPrepare, Since: c.At, HoldsLevel: true}
	return nil
}

func (c AdvanceRoll) apply(s *State, _ Position) error {
	r := s.Rollout
	switch {
	case r == nil || r.ID != c.ID:
		return reject("there is no roll %s", c.ID)
	case c.Revision == r.Revision && c.State == r.State && c.Since.Equal(r.Since):
		return nil
	case c.Revision != r.Revision+1:
		return reject("the roll has changed meanwhile; see 'haven roll status', and try again")
	case !r.Active() && c.State != r.State:
		return reject("the roll is already %s", r.State)
	case c.State == RollRunning && s.Shutdown.Active():
		return errShuttingDown()
	}
	next := *r
	next.RollProgress = c.RollProgress
	if c.Host != r.Host {
		next.Finished = append(slices.Clone(r.Finished), r.Host)
		if r.Skipped || r.State == RollPaused {
			next.Incomplete = append(slices.Clone(r.Incomplete), r.Host)
		}
	}
	if h := s.Hosts[r.Host]; h != nil && c.Host == r.Host && r.Active() {
		c.updateMaintenance(s, r, h)
	}
	s.Rollout = &next
	return nil
}

// updateMaintenance makes a host's maintenance follow the roll r, which has not advanced yet. A roll that
// ends leaves the host in maintenance once a program or a reboot may have begun.
func (c AdvanceRoll) updateMaintenance(s *State, r *Rollout, h *Host) {
	runs := c.State == RollRunning
	switch {
	case runs && c.Step == RollReturn, r.Step == RollDrain && (c.State == RollCancelled || c.Step == RollPrepare):
		if r.OwnsMaintenanceOf(h) {
			s.endPlannedMaintenance(h, c.Since)
		}
		for _, vm := range s.VMs { // A new time gives each migration new attempts.
			if vm.ReturnTo != nil && vm.ReturnTo.Host == h.ID {
				vm.ReturnTo = &Departure{Host: h.ID, At: c.Since}
			}
		}
	case runs && c.Step != RollPrepare && (r.State == RollPaused || !r.OwnsMaintenanceOf(h)):
		m := Maintenance{By: r.By, At: c.Since, Reason: "rolling update", VMs: MaintenanceMigrate, IncludesUnprotected: true, PlannedWorkID: r.ID}
		if h.Maintenance != nil {
			m.HeldBoot = h.Maintenance.HeldBoot
		}
		h.Maintenance = &m
	}
}

// endPlannedMaintenance ends a maintenance that a roll set, unless something else needs it now.
func (s *State) endPlannedMaintenance(h *Host, at time.Time) {
	switch {
	case s.Shutdown.Active():
		h.Maintenance = s.Shutdown.maintenance()
	case h.Removal == nil:
		for _, vm := range s.VMs {
			if vm.Owner == h.ID && s.HeldForMaintenance(vm) {
				vm.QueuedAt = at // The timeouts of start_after count from here.
			}
		}
		s.noteLateShutdowns(h, at)
		h.Maintenance = nil
		s.retryWaitingVMs(h.ID)
	}
}

// checkMaintenanceFree rejects an operator's change of a maintenance that planned work relies on.
func (s *State) checkMaintenanceFree(h *Host) error {
	switch {
	case s.Shutdown.Active():
		return errShuttingDown()
	case s.Rollout.OwnsMaintenanceOf(h) && s.Rollout.State == RollRunning && s.Rollout.Host == h.ID:
		return reject("a roll has %s in maintenance; first run 'haven roll pause'", h.ID)
	}
	return nil
}

// interruptRoll pauses or cancels a roll for another command.
func (s *State) interruptRoll(state RollState, why string, at time.Time) {
	if s.Rollout.Active() && s.Rollout.State != state {
		r := *s.Rollout
		r.Revision, r.State, r.Why, r.Since = r.Revision+1, state, why, at
		s.Rollout = &r
	}
}

func (c BeginRoll) events(s *State) []Event {
	if s.HasPlannedWork() {
		return nil
	}
	return operatorEvent(c.At, "", "", c.Reason, "%s started a roll", c.By)
}

func (c AdvanceRoll) events(s *State) []Event {
	if !s.Rollout.Active() || c.Revision != s.Rollout.Revision+1 {
		return nil
	}
	text := fmt.Sprintf("the roll is %s", c.State)
	if c.State == RollRunning {
		text = fmt.Sprintf("the roll is at %s, step %s", c.Host, c.Step)
	} else if c.Why != "" {
		text += ": " + c.Why
	}
	return singleEvent(Event{Kind: "roll-progress", At: c.Since, Host: c.Host, Text: text})
}
