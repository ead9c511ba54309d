package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// MoveCause is why Haven moves a running VM.
type MoveCause string

// The causes of live migrations.
const (
	MoveOperator    MoveCause = "operator"    // an operator asked to move this VM
	MoveMaintenance MoveCause = "maintenance" // its host is in maintenance
	MoveShutdown    MoveCause = "shutdown"    // its host shuts down
	MoveBack        MoveCause = "failback"    // the host that it left for planned work is back
	// MoveFailback returns a VM that a failure displaced. It is used from failbackLevel on.
	MoveFailback MoveCause = "failback-after-failure"
)

// IsPolicy reports whether Haven decides on such a migration by itself, and gives the reason in its request.
func (c MoveCause) IsPolicy() bool {
	return c == MoveFailback || c == MoveRebalance || c == MoveNetwork || c == MoveHardware
}

// MigrationRequest is the request behind a migration. Attempts for the same request are counted together.
type MigrationRequest struct {
	Cause  MoveCause `json:"cause"`
	Since  time.Time `json:"since"` // when it was asked for
	By     string    `json:"by,omitempty"`
	Reason string    `json:"reason,omitempty"`
	// CutOff is set with MoveNetwork if the guest's traffic shows the loss, and not the host's link.
	CutOff bool `json:"cut_off,omitempty" level:"8"`
	// ForLoad is set with MoveRebalance if the migration relieves an overloaded host.
	ForLoad bool `json:"for_load,omitempty" level:"8"`
}

// Same reports whether two values describe the same request.
func (e MigrationRequest) Same(o MigrationRequest) bool {
	return e.Cause == o.Cause && e.Since.Equal(o.Since)
}

// MoveResult is the outcome of a migration.
type MoveResult string

// The outcomes. The result is empty while the migration is in progress.
const (
	MoveDone      MoveResult = "moved"
	MoveFailed    MoveResult = "failed"    // the VM is where it was
	MoveCancelled MoveResult = "cancelled" // likewise
	MoveLost      MoveResult = "lost"      // neither host has the VM: it died with one of them, or may run outside the cluster
	MoveWaits     MoveResult = "waits"     // not started, because no host can take the VM
)

// Migration is a live migration that Haven initiated. It is recorded before it begins (P7). While it
// is in progress, only direct reports from the source and the target can establish where the VM is;
// heartbeats and other hosts cannot.
type Migration struct {
	N        int              `json:"n"` // numbers the VM's migrations, from 1
	From     haven.HostID     `json:"from"`
	FromBoot haven.BootID     `json:"from_boot"`
	To       haven.HostID     `json:"to,omitempty"`
	ToBoot   haven.BootID     `json:"to_boot,omitempty"`
	Term     haven.Term       `json:"term,omitzero"`
	Request  MigrationRequest `json:"errand"`
	// ReturnsToSource is set if the VM is to migrate back once the source is available again.
	ReturnsToSource bool `json:"returns,omitempty"`
	// Tries counts the attempts for this Request.
	Tries   int        `json:"tries,omitempty"`
	BegunAt time.Time  `json:"begun_at"`
	EndedAt time.Time  `json:"ended_at,omitzero"`
	Result  MoveResult `json:"result,omitempty"`
	Detail  string     `json:"detail,omitempty"`
	// WaitReason is a keyword for the reason, if Result is MoveWaits.
	WaitReason string `json:"waits,omitempty" level:"3"`
}

// MoveRequest is an operator's request to migrate a VM.
type MoveRequest struct {
	To     haven.HostID `json:"to,omitempty"` // empty: any suitable host
	By     string       `json:"by"`
	Reason string       `json:"reason,omitempty"`
	At     time.Time    `json:"at"`
}

// Departure is the host that a VM left, for planned work or after a failure, and may return to.
type Departure struct {
	Host haven.HostID `json:"host"`
	At   time.Time    `json:"at"`
}

// OpenMigration returns the migration of a VM that is under way, or nil.
func (vm *VM) OpenMigration() *Migration {
	if m := vm.Migration; m != nil && m.Result == "" {
		return m
	}
	return nil
}

// MigrationWithoutArrival returns a VM's migration away from its owner's boot, if that is under way or has ended with
// the VM on neither host. It returns nil otherwise, and once the VM has been started again.
func (vm *VM) MigrationWithoutArrival() *Migration {
	m := vm.Migration
	switch {
	case m == nil || m.FromBoot != vm.OwnerBoot:
		return nil
	case m.Result == "":
		return m
	case m.Result == MoveLost && vm.LastBegan().Before(m.EndedAt):
		return m
	}
	return nil
}

// InAnyMigration reports whether a VM is migrating, whether Haven or a user started that.
func (vm *VM) InAnyMigration() bool { return vm.Migrating || vm.OpenMigration() != nil }

// BeginMigration records a live migration before it begins.
type BeginMigration struct {
	VM        haven.VMID  `json:"vm"`
	Epoch     haven.Epoch `json:"epoch"`
	Migration Migration   `json:"migration"`
}

// EndMigration records that a migration ended without the VM arriving. The target must confirm that,
// unless its boot has ended.
type EndMigration struct {
	VM     haven.VMID `json:"vm"`
	N      int        `json:"n"`
	Result MoveResult `json:"result"` // failed, cancelled or lost
	Detail string     `json:"detail,omitempty"`
	Absent []Absence  `json:"absent,omitempty"`
	At     time.Time  `json:"at"`
}

// DeferMigration records why a requested migration cannot begin.
type DeferMigration struct {
	VM      haven.VMID       `json:"vm"`
	Epoch   haven.Epoch      `json:"epoch"`
	Request MigrationRequest `json:"errand"`
	Detail  string           `json:"detail"`
	At      time.Time        `json:"at"`
	// WaitReason is as in Migration.
	WaitReason string `json:"waits,omitempty" level:"3"`
}

// AskMove records or cancels an operator's request to migrate a VM.
type AskMove struct {
	VM      haven.VMID  `json:"vm"`
	Cancel  bool        `json:"cancel,omitempty"`
	Request MoveRequest `json:"wish"`
}

func (BeginMigration) kind() string { return "begin-migration" }
func (EndMigration) kind() string   { return "end-migration" }
func (DeferMigration) kind() string { return "defer-migration" }
func (AskMove) kind() string        { return "ask-move" }

// repeats reports whether this command began the VM's latest migration.
func (c BeginMigration) repeats(s *State) bool {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Migration == nil {
		return false
	}
	latest, m := vm.Migration, c.Migration
	sameMove := latest.N == m.N && latest.To == m.To
	sameBeginning := latest.Term == m.Term && latest.BegunAt.Equal(m.BegunAt)
	return sameMove && sameBeginning
}

func (c BeginMigration) apply(s *State, at Position) error {
	m := c.Migration
	if c.repeats(s) {
		return nil // a command may be in the log twice
	}
	vm, err := s.ownedBy(c.VM, c.Epoch, m.From, m.FromBoot)
	if err != nil {
		return err
	}
	returns := m.Request.CutOff && s.MayReturnTo(vm, s.Hosts[m.To])
	if err := s.checkHostTakesVMs(m.To, m.ToBoot, returns); err != nil {
		return err
	}
	last := Migration{}
	if vm.Migration != nil {
		last = *vm.Migration
	}
	awaited := s.AwaitedHosts()
	switch {
	case s.Disarm != nil:
		return reject("recovery is disarmed by %s", s.Disarm.By)
	case len(awaited) > 0:
		return reject("host %s has not reported in generation %d", awaited[0], s.Generation)
	case vm.InAnyMigration():
		return reject("VM %s is in a migration", c.VM)
	case vm.Desired != DesiredRunning:
		return reject("VM %s was stopped by its user", c.VM)
	case m.From == m.To:
		return rejectReworded(oldAlreadyThere, "%s is already on %s", c.VM, m.To)
	case m.N != last.N+1:
		return reject("migration %d of VM %s, the last one was %d", m.N, c.VM, last.N)
	case m.Term != haven.Term{Generation: s.Generation, Term: at.Term}:
		return reject("migration of term %s in a log entry of term %d.%d", m.Term, s.Generation, at.Term)
	}
	m.Tries = 1
	if last.Request.Same(m.Request) {
		m.Tries = last.Tries + 1
	}
	m.EndedAt, m.Result, m.Detail = time.Time{}, "", ""
	vm.Migration = &m
	s.markLeftoverDefinition(vm, m.To, m.From) // a failed migration may leave the definition on the target
	return nil
}

// checkTarget returns a rejection if the ledger has a reason not to place VMs on a host.
func (s *State) checkTarget(host haven.HostID, boot haven.BootID) error {
	return s.checkHostTakesVMs(host, boot, false)
}

func (s *State) checkHostTakesVMs(host haven.HostID, boot haven.BootID, despiteMaintenance bool) error {
	if err := s.checkCurrentBoot(host, boot); err != nil {
		return err
	}
	h := s.Hosts[host]
	in := s.Incidents[h.Incident]
	switch {
	case in != nil && in.Open() && in.Step != haven.StepSuspected && in.Boot == h.Boot:
		return reject("target %s is in incident %s", host, in.ID)
	case h.Maintenance != nil && !despiteMaintenance:
		return reject("target %s is in maintenance by %s", host, h.Maintenance.By)
	case h.Fenced != nil:
		return reject("target %s was fenced in incident %s, and no operator has released it", host, h.Fenced.Incident)
	case h.HasCutOrStaleCopies():
		return reject("target %s is cut off from its storage, or may have stale copies of VMs", host)
	case h.Role == haven.RoleWitness:
		return reject("target %s is a witness", host)
	}
	return nil
}

func (c EndMigration) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	switch {
	case vm == nil || vm.Migration == nil || vm.Migration.N != c.N:
		return reject("VM %s has no migration %d", c.VM, c.N)
	case vm.Migration.Result == c.Result:
		return nil
	case vm.OpenMigration() == nil:
		return reject("migration %d of VM %s is over: %s", c.N, c.VM, vm.Migration.Result)
	case c.Result != MoveFailed && c.Result != MoveCancelled && c.Result != MoveLost:
		return reject("%q is not how a migration ends with this command", c.Result)
	case vm.Phase != PhaseOwned && !s.ExpectsNoOrder(vm):
		return reject("VM %s is %s: its migration ends with who gets it", c.VM, vm.Phase)
	}
	if err := s.checkAbsentFromTarget(vm, c.Absent); err != nil {
		return err
	}
	s.auditFailback(vm, OutcomeFailed, c.Detail)
	s.endRebalanceMove(vm, "", c.Detail, c.At)
	vm.endMove(c.Result, c.Detail, c.At)
	return nil
}

// ExpectsNoOrder reports whether a freed VM is unprotected, or waits for an operator because it may run outside
// the cluster. No start order will end its migration, so the target's confirmation may.
func (s *State) ExpectsNoOrder(vm *VM) bool {
	return s.NeverOrdered(vm) || (s.Level >= givenUpMigrationLevel && vm.MayRunOutsideCluster())
}

// checkAbsentFromTarget checks that the target of an open migration has confirmed in its inventory that it does
// not have the VM. A heartbeat is not enough, because it may predate the VM's arrival.
func (s *State) checkAbsentFromTarget(vm *VM, absent []Absence) error {
	m := vm.OpenMigration()
	if m == nil || s.checkCurrentBoot(m.To, m.ToBoot) != nil {
		return nil
	}
	if !slices.ContainsFunc(absent, func(a Absence) bool { return a.Host == m.To && a.Boot == m.ToBoot && a.Via == "inventory" }) {
		return reject("VM %s is on its way to %s, which has not said itself that it does not have it", vm.ID, m.To)
	}
	return nil
}

// endMove ends the migration that is under way, if there is one.
func (vm *VM) endMove(result MoveResult, detail string, at time.Time) {
	if m := vm.OpenMigration(); m != nil {
		over := *m
		over.Result, over.Detail, over.EndedAt = result, detail, at
		vm.Migration = &over
	}
}

// checkNotMigrating returns a rejection while a migration is open. The VM may then be on the target,
// so the owner's report alone cannot be trusted.
func (vm *VM) checkNotMigrating() error {
	if m := vm.OpenMigration(); m != nil {
		return reject("VM %s is on its way from %s to %s", vm.ID, m.From, m.To)
	}
	return nil
}

// arrivesAtTarget reports whether c moves a VM to the target of its open migration. Only the source
// must then confirm that the VM is gone, because no other host had it.
func (vm *VM) arrivesAtTarget(c MoveVM) bool {
	m := vm.OpenMigration()
	return m != nil && m.To == c.Host && m.ToBoot == c.Boot
}

// checkAbsentFromSource checks that the source of a migration no longer has the VM.
func (s *State) checkAbsentFromSource(vm *VM, absent []Absence) error {
	m := vm.OpenMigration()
	if s.checkCurrentBoot(m.From, m.FromBoot) != nil {
		return nil
	}
	if !slices.ContainsFunc(absent, func(a Absence) bool { return a.Host == m.From && a.Boot == m.FromBoot && a.Via == "inventory" }) {
		return rejectReworded(oldNotConfirmedGone, "%s was on %s, which has not confirmed that it no longer has it", vm.ID, m.From)
	}
	return nil
}

// movedTo ends the migration of a VM that now runs on host, and records where it is to return to.
func (vm *VM) movedTo(host haven.HostID, at time.Time) {
	m := vm.OpenMigration()
	if m == nil || !m.Request.CutOff { // A guest that was restarted on a faulty host still belongs where it was.
		vm.DisplacedFrom = nil
	}
	switch {
	case m == nil || m.To != host || m.Request.Cause == MoveOperator || m.Request.Cause == MoveBack:
		vm.ReturnTo = nil
	case m.ReturnsToSource && vm.ReturnTo == nil:
		vm.ReturnTo = &Departure{Host: m.From, At: m.BegunAt}
	}
	vm.endMove(MoveDone, "it runs on "+string(host), at)
	if vm.MoveRequest != nil && (vm.MoveRequest.To == "" || vm.MoveRequest.To == host) {
		vm.MoveRequest = nil
	}
}

func (c DeferMigration) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Epoch != c.Epoch || vm.Phase != PhaseOwned {
		return reject("VM %s is not owned at epoch %d", c.VM, c.Epoch)
	}
	if err := vm.checkNotMigrating(); err != nil {
		return err
	}
	m := Migration{From: vm.Owner, FromBoot: vm.OwnerBoot, Request: c.Request, BegunAt: c.At, EndedAt: c.At, Result: MoveWaits, Detail: c.Detail, WaitReason: c.WaitReason}
	if vm.Migration != nil {
		m.N = vm.Migration.N
		if vm.Migration.Request.Same(c.Request) {
			m.Tries = vm.Migration.Tries
		}
	}
	vm.Migration = &m
	return nil
}

func (c AskMove) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case c.Request.By == "":
		return reject("no operator is named")
	case c.Cancel:
		vm.MoveRequest, vm.DisplacedFrom = nil, nil
		s.cancelRebalanceOf(vm, c.Request)
		return nil
	case c.carriedOut(vm):
		return nil // it is in the log twice
	case c.Request.To != "" && (s.Hosts[c.Request.To] == nil || s.Hosts[c.Request.To].Role == haven.RoleWitness):
		return rejectReworded(oldNoHypervisor, "%s is not a hypervisor of this cluster", c.Request.To)
	case vm.Desired != DesiredRunning || vm.Phase != PhaseOwned:
		return rejectReworded(oldNotRunning, "%[1]s is not running", c.VM, vm.Phase, vm.Desired)
	case c.Request.To == vm.Owner:
		return rejectReworded(oldAlreadyThere, "%s is already on %s", c.VM, vm.Owner)
	}
	override := c.Request
	vm.MoveRequest, vm.DisplacedFrom = &override, nil // The operator decides where it runs from now on.
	return nil
}

// carriedOut reports whether a VM's last migration was for this request.
func (c AskMove) carriedOut(vm *VM) bool {
	return vm.Migration != nil && vm.Migration.Request.Same(MigrationRequest{Cause: MoveOperator, Since: c.Request.At})
}

// IsLiveBoot reports whether boot is the host's registered boot and is not confirmed off.
func (s *State) IsLiveBoot(host haven.HostID, boot haven.BootID) bool {
	return s.checkCurrentBoot(host, boot) == nil
}
