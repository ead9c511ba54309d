package ledger

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// MaxWishes bounds the VMs of which operators said something.
const MaxWishes = MaxVMs

// Wish is what operators said of one VM through Haven. It outlives the VM's
// protection, and may come before it.
type Wish struct {
	// Protect says whether the VM is protected; nil leaves it to restart.protect of
	// the configuration.
	Protect *bool        `json:"protect,omitempty"`
	Policy  haven.Policy `json:"policy,omitzero"`
	// By and At describe the latest change.
	By string    `json:"by"`
	At time.Time `json:"at"`
}

// Protection is what an operator wants of a VM's protection.
type Protection string

// The values for protection. An empty one leaves it as it is.
const (
	ProtectYes     Protection = "yes"
	ProtectNo      Protection = "no"
	ProtectDefault Protection = "default" // as restart.protect of the configuration says
)

// SetWish records what an operator says of one VM. What it does not name stays as it
// is: two operators who change different things do not undo each other.
type SetWish struct {
	VM      haven.VMID   `json:"vm"`
	Protect Protection   `json:"protect,omitempty"`
	Set     haven.Policy `json:"set,omitzero"`
	// Clear names fields of the policy, as in JSON, of which operators say nothing any
	// more.
	Clear []string  `json:"clear,omitempty"`
	By    string    `json:"by"`
	At    time.Time `json:"at"`
}

// UnprotectVM ends the protection of a VM that is not to be protected. A host says
// that it has the definition as the ledger has it, so that nothing is lost: the
// owner, or any host when the VM has none.
type UnprotectVM struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"`
	Host  haven.HostID `json:"host"`
	Boot  haven.BootID `json:"boot"`
}

func (SetWish) kind() string     { return "set-wish" }
func (UnprotectVM) kind() string { return "unprotect-vm" }

func (c SetWish) apply(s *State, _ Position) error {
	if c.By == "" {
		return reject("no operator is named")
	}
	if _, err := haven.ParseVMID(string(c.VM)); err != nil {
		return reject("%s", err)
	}
	var w Wish
	if old := s.Wishes[c.VM]; old != nil {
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
		delete(s.Wishes, c.VM)
		return nil
	}
	if s.Wishes[c.VM] == nil && len(s.Wishes) >= MaxWishes {
		return reworded(oldOverrideLimit, "the limit of %d VM overrides is reached", MaxWishes)
	}
	if s.Wishes == nil {
		s.Wishes = map[haven.VMID]*Wish{}
	}
	w.By, w.At = c.By, c.At
	s.Wishes[c.VM] = &w
	return nil
}

func (c UnprotectVM) apply(s *State, _ Position) error {
	if err := s.present(c.Host, c.Boot); err != nil {
		return err
	}
	vm := s.VMs[c.VM]
	switch {
	case vm == nil:
		return nil
	case vm.Passenger && vm.Runs() && vm.Move != nil: // since the master looked
		return reject("%s wants VM %s to move", vm.Move.By, c.VM)
	case s.OptedIn(c.VM) && !vm.Passenger: // since the master looked: one that has no host would be started by nobody
		return reject("%s wants VM %s to be protected", s.Wishes[c.VM].By, c.VM)
	case vm.Epoch != c.Epoch || vm.Phase == PhaseOrdered || vm.Underway():
		return reject("VM %s is at epoch %d and %s, or on the move", c.VM, vm.Epoch, vm.Phase)
	case vm.Phase == PhaseOwned && (vm.Owner != c.Host || vm.OwnerBoot != c.Boot):
		return reject("VM %s is owned by host %s in boot %s", c.VM, vm.Owner, vm.OwnerBoot)
	}
	s.Forgotten = max(s.Forgotten, vm.Epoch)
	delete(s.VMs, c.VM)
	return nil
}

// OptedIn says whether an operator wants a VM to be protected.
func (s *State) OptedIn(id haven.VMID) bool {
	w := s.Wishes[id]
	return w != nil && w.Protect != nil && *w.Protect
}

// OptedOut says whether an operator wants a VM not to be protected.
func (s *State) OptedOut(id haven.VMID) bool {
	w := s.Wishes[id]
	return w != nil && w.Protect != nil && !*w.Protect
}

// PolicyOf returns what counts for a protected VM: the operators' overrides before
// those of its definition, and these before the defaults. One that can run on its
// host only is allowed no other, whatever was said. One that is not to be protected,
// and is still in the ledger, is not started.
func (s *State) PolicyOf(vm *VM) haven.Policy {
	return s.policyOf(vm, len(vm.Obstacles()) > 0)
}

// PolicyOfMove is what counts for a VM that is moved while it runs: what travels with it
// does not tie it to its host.
func (s *State) PolicyOfMove(vm *VM) haven.Policy {
	return s.policyOf(vm, slices.ContainsFunc(vm.Facts.Obstacles, func(o haven.Obstacle) bool { return !o.Travels() }))
}

func (s *State) policyOf(vm *VM, tied bool) haven.Policy {
	p := haven.MergedPolicy(vm.Facts.Policy, s.wished(vm.ID))
	if tied {
		p.AllowedHosts, p.PreferredHosts = []haven.HostID{vm.Owner}, nil
	}
	if vm.Passenger {
		return ofPassenger(p)
	}
	if s.OptedOut(vm.ID) {
		p.Priority = haven.PriorityOff
	}
	return p
}

// Pinned reports whether a VM's own policy allows only its owner, whatever else ties it there.
func (s *State) Pinned(vm *VM) bool {
	return slices.Equal(s.policyOf(vm, false).AllowedHosts, []haven.HostID{vm.Owner})
}

func (s *State) wished(id haven.VMID) haven.Policy {
	if w := s.Wishes[id]; w != nil {
		return w.Policy
	}
	return haven.Policy{}
}

// ExplainPolicy is [State.PolicyOf] with where each field comes from (P9).
func (s *State) ExplainPolicy(vm *VM) haven.EffectivePolicy {
	from := haven.MergePolicies(vm.Facts.Policy, s.wished(vm.ID)).From
	if len(vm.Obstacles()) > 0 {
		from["allowed_hosts"], from["preferred_hosts"] = haven.PolicyObstacle, haven.PolicyObstacle
	}
	if s.OptedOut(vm.ID) {
		from["priority"] = haven.PolicyLedger
	}
	return haven.EffectivePolicy{Policy: s.PolicyOf(vm), From: from}
}
