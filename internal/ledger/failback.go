package ledger

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/audit"
)

const failbackField = "failback"

// displace records that a VM is being restarted because its host failed. After a second failure it
// still belongs on the first host.
func (vm *VM) displace(at time.Time) {
	from := cmp.Or(vm.LastHost, vm.Owner)
	if vm.DisplacedFrom != nil {
		from = vm.DisplacedFrom.Host
	}
	vm.DisplacedFrom = &Departure{Host: from, At: at}
}

// endDisplacementIfBack ends the displacement of a VM that started where it belongs.
func (s *State) endDisplacementIfBack(vm *VM, host haven.HostID) {
	if d := vm.DisplacedFrom; d != nil && (d.Host == host || slices.Contains(s.PolicyOf(vm).PreferredHosts, host)) {
		vm.DisplacedFrom = nil
	}
}

// auditFailback adds the VM's migration, which is ending, to the audit log if it is a failback,
// or follows a lost network or a failing part. No operator's request is there to explain it.
func (s *State) auditFailback(vm *VM, outcome Outcome, detail string) {
	s.auditNetworkMove(vm, outcome, detail)
	if m := vm.OpenMigration(); m != nil && m.Request.Cause == MoveFailback {
		s.auditMigration(vm, audit.Failback, outcome, detail)
	}
	if m := vm.OpenMigration(); m != nil && m.Request.Cause == MoveHardware {
		s.auditMigration(vm, audit.Hardware, outcome, detail)
	}
}

// checkPolicyFields rejects the names that are no policy fields at the ledger's level. The text goes
// into the audit log, so it must be what an older agent writes.
func (s *State) checkPolicyFields(names []string) error {
	if s.Level >= networkLevel {
		return nil
	}
	known := slices.DeleteFunc(haven.PolicyFields(), func(name string) bool {
		return name == networkLostField || (name == failbackField && s.Level < failbackLevel)
	})
	for _, name := range names {
		if !slices.Contains(known, name) {
			return reject("%q is not one of %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}
