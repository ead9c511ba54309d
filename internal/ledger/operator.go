package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Disarm says who switched recovery off, when and why.
type Disarm struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason,omitempty"`
	// Now says that nothing was to be finished first.
	Now bool `json:"now,omitempty"`
	// Finishing are the incidents that were under way when recovery was disarmed:
	// a power-off was decided, or the host confirmed off. They go on to their end,
	// and nothing new begins beside them.
	Finishing []haven.IncidentID `json:"finishing,omitempty"`
}

// MaintenanceVMs says what becomes of the VMs of a host in maintenance.
type MaintenanceVMs string

// What becomes of them. The empty one leaves them where they are.
const (
	MaintenanceLeave    MaintenanceVMs = ""
	MaintenanceMigrate  MaintenanceVMs = "migrate"  // they are moved to other hosts, live
	MaintenanceShutdown MaintenanceVMs = "shutdown" // their guests shut down; they stay with the host
)

// Maintenance says who put a host into maintenance, when and why.
type Maintenance struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason,omitempty"`
	// Keeps is the boot that was confirmed off during the maintenance, not by an
	// operator's confirmation and not after a power-off by Haven: somebody powered the
	// host off on purpose. The VMs of that boot are not started elsewhere until an
	// operator says so, or until the host reboots.
	Keeps haven.BootID `json:"keeps,omitempty"`
	// VMs is what becomes of the host's VMs.
	VMs MaintenanceVMs `json:"vms,omitempty"`
	// LetGo says that an operator gave away the VMs that were shut down to stay.
	LetGo bool `json:"let_go,omitempty"`
	// Passengers says that VMs holds for those that are not protected, too. Who asked for
	// the maintenance at level 1 did not ask for that (P4).
	Passengers bool `json:"passengers,omitempty" level:"2"`
	// For is the ID of the roll that set it, or "shutdown"; empty if an operator did.
	For string `json:"for,omitempty" level:"4"`
}

// Covers says whether what the maintenance does with VMs is done with this one.
func (m *Maintenance) Covers(vm *VM) bool { return m != nil && (m.Passengers || !vm.Passenger) }

// Kept says whether a freed VM waits for the end of its last host's maintenance.
func (s *State) Kept(vm *VM) bool {
	if vm.Phase != PhaseFreed || vm.Freed == nil {
		return false
	}
	h := s.Hosts[vm.Freed.Host]
	if h == nil || h.Maintenance == nil {
		return false
	}
	if s.Shutdown.Active() {
		return true
	}
	if vm.Freed.By == FreedByShutdown {
		return (h.Maintenance.VMs == MaintenanceShutdown || s.MaintenanceOf(h, vm) == MaintenanceShutdown) && !h.Maintenance.LetGo
	}
	return vm.Freed.By == FreedByProof && h.Maintenance.Keeps != "" && h.Maintenance.Keeps == vm.Freed.Boot
}

// WouldKeep reports whether the host's VMs would be Kept after a proof that no power-off preceded.
func (h *Host) WouldKeep(kind haven.ProofKind) bool {
	proved := *h
	proved.keep(&Incident{}, haven.Proof{Kind: kind, Boot: h.Boot})
	s := State{Hosts: map[haven.HostID]*Host{h.ID: &proved}}
	return s.Kept(&VM{Phase: PhaseFreed, Freed: &Freed{Host: h.ID, Boot: h.Boot, By: FreedByProof}})
}

// keep notes a proof during a maintenance.
func (h *Host) keep(in *Incident, p haven.Proof) {
	if h.Maintenance == nil {
		return
	}
	m := *h.Maintenance
	m.Keeps = ""
	if p.Kind != haven.ProofOperator && len(in.Attempts) == 0 {
		m.Keeps = p.Boot
	}
	h.Maintenance = &m
}

// letGo lets the VMs of a host in maintenance be started elsewhere.
func (h *Host) letGo() {
	if h.Maintenance != nil && h.Maintenance.Keeps != "" {
		m := *h.Maintenance
		m.Keeps = ""
		h.Maintenance = &m
	}
}

// SetMaintenance puts a host into maintenance, or ends that. A host in
// maintenance is given no VMs and no power command.
type SetMaintenance struct {
	Host haven.HostID `json:"host"`
	On   bool         `json:"on"`
	// LetGo says that the maintenance goes on, and that the VMs of a host that was
	// powered off in it may be started elsewhere.
	LetGo bool `json:"let_go,omitempty"`
	// VMs is what becomes of the host's VMs. To ask again renews what did not succeed.
	VMs    MaintenanceVMs `json:"vms,omitempty"`
	By     string         `json:"by"`
	Reason string         `json:"reason,omitempty"`
	At     time.Time      `json:"at"`
}

func (c SetArmed) apply(s *State, _ Position) error {
	switch {
	case c.By == "":
		return reject("no operator is named")
	case c.Armed:
		s.Disarm = nil
	case s.Disarm == nil:
		s.Disarm = &Disarm{By: c.By, At: c.At, Reason: c.Reason, Now: c.Now}
		if !c.Now {
			s.Disarm.Finishing = s.underWay()
		}
	case c.Now:
		d := *s.Disarm
		d.Now, d.Finishing = true, nil
		s.Disarm = &d
	}
	return nil
}

// underWay lists the incidents that an operator's disarm does not stop: those in
// which a power-off is at work, or the host is confirmed off and its VMs are on
// their way.
func (s *State) underWay() (ids []haven.IncidentID) {
	for _, in := range s.OpenIncidents() {
		if _, pending := in.Pending(); pending || in.Proof != nil {
			ids = append(ids, in.ID)
		}
	}
	return ids
}

// Stopped says whether an operator's disarm stops an incident, or what belongs
// to none.
func (s *State) Stopped(id haven.IncidentID) bool {
	return s.Disarm != nil && (id == "" || !slices.Contains(s.Disarm.Finishing, id))
}

// finished takes an incident out of those that are finished before a disarm
// takes effect.
func (s *State) finished(id haven.IncidentID) {
	if s.Disarm == nil || !slices.Contains(s.Disarm.Finishing, id) {
		return
	}
	d := *s.Disarm
	d.Finishing = slices.DeleteFunc(slices.Clone(d.Finishing), func(o haven.IncidentID) bool { return o == id })
	s.Disarm = &d
}

// DisarmPending says what is being finished before a disarm takes effect:
// incidents, and orders that are out.
func (s *State) DisarmPending() (incidents []haven.IncidentID, orders []haven.VMID) {
	if s.Disarm == nil || s.Disarm.Now {
		return nil, nil
	}
	for _, id := range s.VMIDs() {
		if s.VMs[id].Phase == PhaseOrdered {
			orders = append(orders, id)
		}
	}
	return s.Disarm.Finishing, orders
}

func (c SetMaintenance) apply(s *State, _ Position) error {
	passengers := c.VMs != MaintenanceLeave && s.TakesPassengers()
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		return notRegistered(c.Host)
	case c.By == "":
		return reject("no operator is named")
	case !slices.Contains([]MaintenanceVMs{MaintenanceLeave, MaintenanceMigrate, MaintenanceShutdown}, c.VMs):
		return reworded(oldMaintenanceAction, "%q is not a valid action for the VMs of a host in maintenance", c.VMs)
	case c.LetGo:
		if h.Maintenance != nil && h.Maintenance.Keeps != "" {
			s.addAudit(Act{Action: ActConfirm, Host: c.Host, By: c.By, Reason: c.Reason, At: c.At})
		}
		h.letGo()
		if m := h.Maintenance; m != nil && (m.VMs == MaintenanceShutdown || m.For != "") {
			gone := *m
			gone.LetGo = true
			h.Maintenance = &gone
		}
	case s.checkMaintenanceFree(h) != nil:
		return s.checkMaintenanceFree(h)
	case !c.On && h.Removal != nil:
		return reject("host %s is being removed: run 'haven host remove %[1]s --cancel' to keep it", c.Host)
	case !c.On:
		if h.Maintenance != nil {
			h.Maintenance = nil
			s.joined(c.Host)
		}
	case h.Maintenance == nil:
		h.Maintenance = &Maintenance{By: c.By, At: c.At, Reason: c.Reason, VMs: c.VMs, Passengers: passengers}
	case c.replaces(h.Maintenance):
		h.Maintenance = &Maintenance{By: c.By, At: c.At, Reason: c.Reason, VMs: c.VMs, Passengers: passengers, Keeps: h.Maintenance.Keeps}
	}
	return nil
}

// replaces says whether a maintenance that is asked for takes the place of one that lasts: it is not
// an old one that comes again, and there is something to do or to undo.
func (c SetMaintenance) replaces(m *Maintenance) bool {
	return c.At.After(m.At) && (c.VMs != m.VMs || c.VMs != MaintenanceLeave)
}

// setHold changes what holds an incident. The end of a hold is a line of its own:
// it never ends silently.
func (s *State) setHold(in *Incident, hold haven.Hold, e Entry) {
	if was := in.Hold; was.Reason != "" && was.Reason != hold.Reason {
		var lasted time.Duration
		if !was.Since.IsZero() {
			lasted = max(0, e.At.Sub(was.Since))
		}
		s.note(in, Entry{At: e.At, Term: e.Term, By: e.By, What: s.holdEndedText(was.Reason, lasted)})
	}
	in.Hold = hold
}
