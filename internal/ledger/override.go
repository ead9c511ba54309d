package ledger

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// MaxOverrides limits the number of VMs with overrides.
const MaxOverrides = MaxVMs

// Override holds the operators' overrides of one VM's protection and policy. It can exist before the VM is
// protected, and remains after the protection ends. It outlasts the VM only for a while; see [SweepOverrides].
type Override struct {
	// Protect says whether the VM is protected; nil leaves it to restart.protect of
	// the configuration.
	Protect *bool        `json:"protect,omitempty"`
	Policy  haven.Policy `json:"policy,omitzero"`
	// By and At describe the latest change.
	By string    `json:"by"`
	At time.Time `json:"at"`
	// MissingSince is since when no host has had the VM. It is zero while the ledger has a record of the VM.
	MissingSince time.Time `json:"missing_since,omitzero" level:"8"`
	// Name is the VM's name, by which [MoveOverride] finds its successor. An override from a lower level gets it when
	// the VM's record changes or is dropped.
	Name string `json:"name,omitempty" level:"8"`
	// FormerName is set if the VM was renamed after the latest change.
	FormerName string `json:"former_name,omitempty" level:"8"`
	// FormerlyAwaited has the names that start_after has lost since the latest change, because their VMs were renamed.
	FormerlyAwaited []string `json:"formerly_awaited,omitempty" level:"8"`
}

// Protection is a requested change to a VM's protection.
type Protection string

// The values of Protection. An empty value changes nothing.
const (
	ProtectYes     Protection = "yes"
	ProtectNo      Protection = "no"
	ProtectDefault Protection = "default" // follow restart.protect of the configuration
)

// SetOverride changes a VM's overrides. Fields that it does not name are kept, so two operators who change
// different fields do not undo each other.
type SetOverride struct {
	VM      haven.VMID   `json:"vm"`
	Protect Protection   `json:"protect,omitempty"`
	Set     haven.Policy `json:"set,omitzero"`
	// Clear lists the JSON names of the policy fields whose overrides are removed.
	Clear []string  `json:"clear,omitempty"`
	By    string    `json:"by"`
	At    time.Time `json:"at"`
	// Name is the VM's name, in case the ledger has no record of it.
	Name string `json:"name,omitempty" level:"8"`
}

// UnprotectVM ends a VM's protection. So that the definition is not lost, Host has confirmed that it
// has the same one as the ledger. Host is the owner, or any host if the VM has no owner.
// A tracked VM becomes a recorded one, and so does a protected one with Record.
type UnprotectVM struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"`
	Host  haven.HostID `json:"host"`
	Boot  haven.BootID `json:"boot"`
	// Record is set if Host's definition is persistent.
	Record bool `json:"record,omitempty" level:"8"`
}

func (SetOverride) kind() string { return "set-wish" }
func (UnprotectVM) kind() string { return "unprotect-vm" }

func (c SetOverride) apply(s *State, _ Position) error {
	if c.By == "" {
		return reject("no operator is named")
	}
	if _, err := haven.ParseVMID(string(c.VM)); err != nil {
		return reject("%s", err)
	}
	var w Override
	if old := s.Overrides[c.VM]; old != nil {
		w = *old
	}
	switch yes := c.Protect == ProtectYes; c.Protect {
	case "":
	case ProtectYes, ProtectNo:
		w.Protect = &yes
	case ProtectDefault:
		w.Protect = nil
	default:
		return reject("protect: %q is not one of yes, no, default", c.Protect)
	}
	if err := s.checkPolicyFields(c.Clear); err != nil {
		return err
	}
	kept, err := w.Policy.Without(c.Clear...)
	if err != nil {
		return reject("%s", err)
	}
	w.Policy = kept.With(c.Set)
	if err := w.Policy.Validate(); err != nil {
		return reject("%s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	if w.Protect == nil && reflect.ValueOf(w.Policy).IsZero() {
		delete(s.Overrides, c.VM)
		return nil
	}
	if s.Overrides[c.VM] == nil && len(s.Overrides) >= MaxOverrides {
		return rejectReworded(oldOverrideLimit, "the limit of %d VM overrides is reached", MaxOverrides)
	}
	if s.Overrides == nil {
		s.Overrides = map[haven.VMID]*Override{}
	}
	w.By, w.At = c.By, c.At
	w.MissingSince = time.Time{}
	if s.Level >= RulesLevel {
		w.Name, w.FormerName = cmp.Or(s.VMName(c.VM), c.Name, w.Name), ""
		w.FormerlyAwaited = nil
	}
	s.Overrides[c.VM] = &w
	return nil
}

// setsOnlyPolicy reports whether commands are a change of a VM's policy, but not of its protection, after its audit entry.
func setsOnlyPolicy(cmds []Command) bool {
	if len(cmds) != 2 {
		return false
	}
	_, isAudit := cmds[0].(RecordAct)
	override, isOverride := cmds[1].(SetOverride)
	return isAudit && isOverride && override.Protect == ""
}

func (c UnprotectVM) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	vm := s.VMs[c.VM]
	switch {
	case vm == nil:
		return nil
	case vm.Unprotected && vm.Runs() && vm.MoveRequest != nil: // a move was requested after the master decided
		return reject("%s wants VM %s to move", vm.MoveRequest.By, c.VM)
	case vm.Unprotected && vm.StartRequested: // a start was requested after the master decided
		return reject("VM %s is about to be started", c.VM)
	case s.OptedIn(c.VM) && !vm.Unprotected: // protection was requested meanwhile; without it, a freed VM would never start
		return reject("%s wants VM %s to be protected", s.Overrides[c.VM].By, c.VM)
	case vm.Epoch != c.Epoch || vm.Phase == PhaseOrdered || vm.MigrationUnresolved():
		return reject("VM %s is at epoch %d and %s, or on the move", c.VM, vm.Epoch, vm.Phase)
	case vm.Phase == PhaseOwned && (vm.Owner != c.Host || vm.OwnerBoot != c.Boot):
		return reject("VM %s is owned by host %s in boot %s", c.VM, vm.Owner, vm.OwnerBoot)
	}
	s.MaxRemovedEpoch = max(s.MaxRemovedEpoch, vm.Epoch)
	delete(s.VMs, c.VM)
	if vm.Unprotected || c.Record {
		s.keepAsRecorded(vm, c.Record)
	}
	return nil
}

// OptedIn reports whether an operator has turned a VM's protection on.
func (s *State) OptedIn(id haven.VMID) bool {
	w := s.Overrides[id]
	return w != nil && w.Protect != nil && *w.Protect
}

// OptedOut reports whether an operator has turned a VM's protection off.
func (s *State) OptedOut(id haven.VMID) bool {
	w := s.Overrides[id]
	return w != nil && w.Protect != nil && !*w.Protect
}

// PolicyOf returns a VM's effective policy. Operators' overrides take precedence over the definition,
// and that over the defaults. Regardless of these, a VM that can run only on its host is restricted to
// it, and a VM that is opted out is not started. While an operator's start overrides the priority off, the VM has the
// priority medium.
func (s *State) PolicyOf(vm *VM) haven.Policy {
	return s.policyOf(vm, len(vm.Obstacles()) > 0)
}

// PolicyOfMove returns the effective policy for a live migration. State that migrates with the VM does
// not tie it to its host.
func (s *State) PolicyOfMove(vm *VM) haven.Policy {
	return s.policyOf(vm, slices.ContainsFunc(vm.Facts.Obstacles, func(o haven.Obstacle) bool { return !o.Travels() }))
}

func (s *State) policyOf(vm *VM, tied bool) haven.Policy {
	p := haven.MergedPolicy(vm.Facts.Policy, s.policyOverrides(vm.ID))
	if tied {
		p.AllowedHosts, p.PreferredHosts = []haven.HostID{vm.Owner}, nil
	}
	if vm.Unprotected {
		p = unprotectedPolicy(p)
	}
	if s.OptedOut(vm.ID) {
		p.Priority = haven.PriorityOff
	}
	if vm.StartRequested && p.Priority == haven.PriorityOff {
		p.Priority = haven.PriorityMedium
	}
	return p
}

// Pinned reports whether a VM's own policy allows only its owner, whatever else ties it there.
func (s *State) Pinned(vm *VM) bool {
	return slices.Equal(s.policyOf(vm, false).AllowedHosts, []haven.HostID{vm.Owner})
}

func (s *State) policyOverrides(id haven.VMID) haven.Policy {
	if w := s.Overrides[id]; w != nil {
		return w.Policy
	}
	return haven.Policy{}
}

// DeclaredGroups returns the groups of [State.PolicyOf], without their defaults. It allocates nothing, and so suits
// a scan of all VMs. The caller must not modify the result.
func (s *State) DeclaredGroups(vm *VM) []haven.Group {
	if w := s.Overrides[vm.ID]; w != nil && w.Policy.Groups != nil {
		return w.Policy.Groups
	}
	return vm.Facts.Policy.Groups
}

// DeclaredStartAfter is like DeclaredGroups, for the field start_after.
func (s *State) DeclaredStartAfter(vm *VM) []haven.StartAfter {
	if w := s.Overrides[vm.ID]; w != nil && w.Policy.StartAfter != nil {
		return w.Policy.StartAfter
	}
	return vm.Facts.Policy.StartAfter
}

// ExplainPolicy returns [State.PolicyOf] together with the source of each field (P9).
func (s *State) ExplainPolicy(vm *VM) haven.EffectivePolicy {
	from := haven.MergePolicies(vm.Facts.Policy, s.policyOverrides(vm.ID)).From
	if len(vm.Obstacles()) > 0 {
		from["allowed_hosts"], from["preferred_hosts"] = haven.PolicyObstacle, haven.PolicyObstacle
	}
	if s.OptedOut(vm.ID) {
		from["priority"] = haven.PolicyLedger
	}
	return haven.EffectivePolicy{Policy: s.ConfiguredPolicy(vm), From: from}
}

// ConfiguredPolicy is [State.PolicyOf] for people: an operator's start does not change it.
func (s *State) ConfiguredPolicy(vm *VM) haven.Policy {
	if !vm.StartRequested {
		return s.PolicyOf(vm)
	}
	configured := *vm
	configured.StartRequested = false
	return s.PolicyOf(&configured)
}
