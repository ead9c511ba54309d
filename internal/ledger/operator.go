package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Disarm records who switched recovery off, when and why.
type Disarm struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason,omitempty"`
	// Now is set if the recoveries in progress were stopped too.
	Now bool `json:"now,omitempty"`
	// Finishing lists the incidents in which a power-off had begun, or the host was confirmed off, when
	// recovery was disarmed. These are completed; no others proceed.
	Finishing []haven.IncidentID `json:"finishing,omitempty"`
}

// MaintenanceVMs selects what happens to the VMs of a host in maintenance.
type MaintenanceVMs string

// The choices. MaintenanceLeave leaves the VMs alone.
const (
	MaintenanceLeave    MaintenanceVMs = ""
	MaintenanceMigrate  MaintenanceVMs = "migrate"  // live-migrate them to other hosts
	MaintenanceShutdown MaintenanceVMs = "shutdown" // shut them down and keep them on the host
)

// Maintenance records who put a host into maintenance, when and why.
type Maintenance struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason,omitempty"`
	// HeldBoot is a boot that was powered off on purpose during the maintenance: it was confirmed off without
	// a power-off by Haven or an operator's confirmation. Its VMs are not started elsewhere until an
	// operator allows it or the host reboots.
	HeldBoot haven.BootID `json:"keeps,omitempty"`
	// VMs selects what happens to the host's VMs.
	VMs MaintenanceVMs `json:"vms,omitempty"`
	// AllowStartElsewhere is set once an operator has allowed the VMs that were shut down to start elsewhere.
	AllowStartElsewhere bool `json:"let_go,omitempty"`
	// IncludesUnprotected is set if VMs applies to unprotected VMs too. It is not set for a maintenance requested
	// at level 1, where the operator did not ask for that (P4).
	IncludesUnprotected bool `json:"passengers,omitempty" level:"2"`
	// PlannedWorkID is the ID of the roll that set it, or "shutdown"; empty if an operator did.
	PlannedWorkID string `json:"for,omitempty" level:"4"`
}

// Covers reports whether the maintenance applies to a VM. The receiver may be nil.
func (m *Maintenance) Covers(vm *VM) bool {
	return m != nil && (m.IncludesUnprotected || !vm.Unprotected)
}

// HeldForMaintenance reports whether a freed VM waits for the end of its last host's maintenance.
func (s *State) HeldForMaintenance(vm *VM) bool {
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
		return (h.Maintenance.VMs == MaintenanceShutdown || s.MaintenanceOf(h, vm) == MaintenanceShutdown) && !h.Maintenance.AllowStartElsewhere
	}
	return vm.Freed.By == FreedByProof && h.Maintenance.HeldBoot != "" && h.Maintenance.HeldBoot == vm.Freed.Boot
}

// WouldHoldForMaintenance reports whether the host's VMs would be HeldForMaintenance after a proof that no power-off preceded.
func (s *State) WouldHoldForMaintenance(h *Host, kind haven.ProofKind) bool {
	proved := *h
	s.updateHeldBoot(&proved, &Incident{}, haven.Proof{Kind: kind, Boot: h.Boot})
	after := State{Hosts: map[haven.HostID]*Host{h.ID: &proved}}
	return after.HeldForMaintenance(&VM{Phase: PhaseFreed, Freed: &Freed{Host: h.ID, Boot: h.Boot, By: FreedByProof}})
}

// updateHeldBoot updates Maintenance.HeldBoot when a host in maintenance is confirmed off, before its VMs are freed.
func (s *State) updateHeldBoot(h *Host, in *Incident, p haven.Proof) {
	if h.Maintenance == nil {
		return
	}
	m := *h.Maintenance
	m.HeldBoot = ""
	if p.Kind != haven.ProofOperator && len(in.Attempts) == 0 && !s.Draining(h) {
		m.HeldBoot = p.Boot
	}
	h.Maintenance = &m
}

// clearHeldBoot lets the VMs of a host in maintenance be started elsewhere.
func (h *Host) clearHeldBoot() {
	if h.Maintenance != nil && h.Maintenance.HeldBoot != "" {
		m := *h.Maintenance
		m.HeldBoot = ""
		h.Maintenance = &m
	}
}

// SetMaintenance begins or ends a host's maintenance. A host in maintenance gets no VMs, and no power commands
// unless it is [State.Draining].
type SetMaintenance struct {
	Host haven.HostID `json:"host"`
	On   bool         `json:"on"`
	// AllowStartElsewhere keeps the maintenance, but lets the VMs of a host that was powered off during it start elsewhere.
	AllowStartElsewhere bool `json:"let_go,omitempty"`
	// VMs selects what happens to the host's VMs. Repeating the request retries those that failed.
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
			s.Disarm.Finishing = s.incidentsToFinish()
		}
	case c.Now:
		d := *s.Disarm
		d.Now, d.Finishing = true, nil
		s.Disarm = &d
	}
	return nil
}

// incidentsToFinish returns the incidents that a disarm does not stop: those with a power-off in
// progress, or whose host is confirmed off.
func (s *State) incidentsToFinish() (ids []haven.IncidentID) {
	for _, in := range s.OpenIncidents() {
		if _, pending := in.PendingAttempt(); pending || in.Proof != nil {
			ids = append(ids, in.ID)
		}
	}
	return ids
}

// BlockedByDisarm reports whether a disarm blocks work on an incident. An empty id means work outside any incident.
func (s *State) BlockedByDisarm(id haven.IncidentID) bool {
	return s.Disarm != nil && (id == "" || !slices.Contains(s.Disarm.Finishing, id))
}

// endDisarmExemption removes an incident from Disarm.Finishing.
func (s *State) endDisarmExemption(id haven.IncidentID) {
	if s.Disarm == nil || !slices.Contains(s.Disarm.Finishing, id) {
		return
	}
	d := *s.Disarm
	d.Finishing = slices.DeleteFunc(slices.Clone(d.Finishing), func(o haven.IncidentID) bool { return o == id })
	s.Disarm = &d
}

// DisarmPending returns the incidents, and the VMs with pending orders, that must finish before a
// disarm takes full effect.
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
	passengers := c.VMs != MaintenanceLeave && s.canTrackUnprotected()
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		return notRegistered(c.Host)
	case c.By == "":
		return reject("no operator is named")
	case !slices.Contains([]MaintenanceVMs{MaintenanceLeave, MaintenanceMigrate, MaintenanceShutdown}, c.VMs):
		return rejectReworded(oldMaintenanceAction, "%q is not a valid action for the VMs of a host in maintenance", c.VMs)
	case c.AllowStartElsewhere:
		if h.Maintenance != nil && h.Maintenance.HeldBoot != "" {
			s.addAudit(Act{Action: ActConfirm, Host: c.Host, By: c.By, Reason: c.Reason, At: c.At})
		}
		h.clearHeldBoot()
		if m := h.Maintenance; m != nil && (m.VMs == MaintenanceShutdown || m.PlannedWorkID != "") {
			gone := *m
			gone.AllowStartElsewhere = true
			h.Maintenance = &gone
		}
	case s.checkMaintenanceFree(h) != nil:
		return s.checkMaintenanceFree(h)
	case !c.On && h.Removal != nil:
		return reject("host %s is being removed: run 'haven host remove %[1]s --cancel' to keep it", c.Host)
	case !c.On:
		if h.Maintenance != nil {
			s.noteLateShutdowns(h, c.At)
			h.Maintenance = nil
			s.retryWaitingVMs(c.Host)
		}
	case h.Maintenance == nil:
		h.Maintenance = &Maintenance{By: c.By, At: c.At, Reason: c.Reason, VMs: c.VMs, IncludesUnprotected: passengers}
	case c.replaces(h.Maintenance):
		s.noteLateShutdowns(h, c.At)
		h.Maintenance = &Maintenance{By: c.By, At: c.At, Reason: c.Reason, VMs: c.VMs, IncludesUnprotected: passengers, HeldBoot: h.Maintenance.HeldBoot}
	}
	return nil
}

// replaces reports whether the request replaces the current maintenance. It must be newer, and either
// change or retry what happens to the VMs.
func (c SetMaintenance) replaces(m *Maintenance) bool {
	return c.At.After(m.At) && (c.VMs != m.VMs || c.VMs != MaintenanceLeave)
}

// setHold replaces an incident's hold, and records the end of the previous one in the timeline.
func (s *State) setHold(in *Incident, hold haven.Hold, e Entry) {
	if was := in.Hold; was.Reason != "" && was.Reason != hold.Reason {
		var lasted time.Duration
		if !was.Since.IsZero() {
			lasted = max(0, e.At.Sub(was.Since))
		}
		s.addTimelineEntry(in, Entry{At: e.At, Term: e.Term, By: e.By, What: s.holdEndedText(was.Reason, lasted)})
	}
	in.Hold = hold
}
