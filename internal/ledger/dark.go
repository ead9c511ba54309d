package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// DarkHost is a host that does not report, and that the master did not wait for. The master
// checks the silence and the host's last VM lists. The ledger checks [State.WhyMustConfirm].
type DarkHost struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot"`
	// Alive is set if the machine may be running without its agent. The ledger then also checks
	// [State.MaySkipAgentlessHost].
	Alive bool `json:"alive,omitempty" level:"5"`
}

// WhyMustConfirm returns why a host must confirm that it does not have a VM, even if it is dark (P1).
// It returns "" if the ledger has no such reason.
//
// Earlier owners need no record: a VM gets a new owner only after the previous one has confirmed
// that it is gone, or after that boot has ended.
func (s *State) WhyMustConfirm(vm *VM, h *Host) string {
	m := vm.OpenMigration()
	switch {
	case vm.Owner == h.ID && vm.OwnerBoot == h.Boot:
		return "it is the VM's last owner"
	case m != nil && (m.From == h.ID || m.To == h.ID):
		return "it is one end of an open migration of the VM"
	case s.ClaimOn(vm.ID).Host == h.ID:
		return "the VM was being started there by hand"
	case s.Level < darkLevel:
		return "not all hosts are upgraded yet"
	}
	return ""
}

// MaySkipAgentlessHost reports whether a VM may start on target although h is alive and does not report.
// The start guard keeps h from starting the VM, but does not block an incoming migration (P1). A VM
// that was migrating to an unknown target is therefore excluded. If the source and the target are
// known, [State.WhyMustConfirm] requires their confirmations.
func (s *State) MaySkipAgentlessHost(vm *VM, target haven.HostID, h *Host) bool {
	return s.Level >= silentLevel && target == vm.LastHost && h.EnforcesStartGuard() && !vm.MigratesByHand()
}

// MigratesByHand reports whether a VM was last seen in a migration whose target the ledger does
// not know. Any host may have received it.
func (vm *VM) MigratesByHand() bool { return vm.Migrating && vm.OpenMigration() == nil }

// addAbsencesForDarkHosts checks that a command which gives a VM to target may skip these unresponsive hosts. It
// returns absent with an entry for each of them, for [State.checkAbsences].
func (s *State) addAbsencesForDarkHosts(vm *VM, target haven.HostID, absent []Absence, dark []DarkHost) ([]Absence, error) {
	all := slices.Clip(absent)
	for _, d := range dark {
		if err := s.checkCurrentBoot(d.Host, d.Boot); err != nil {
			return nil, err
		}
		if d.Host == target {
			return nil, reject("target %s is listed as dark", target)
		}
		if why := s.WhyMustConfirm(vm, s.Hosts[d.Host]); why != "" {
			return nil, reject("host %s must confirm that it does not have the VM: %s", d.Host, why)
		}
		if d.Alive && !s.MaySkipAgentlessHost(vm, target, s.Hosts[d.Host]) {
			return nil, reject("host %s is alive, and must confirm that it does not have the VM before it starts on %s", d.Host, target)
		}
		all = append(all, Absence{Host: d.Host, Boot: d.Boot})
	}
	return all, nil
}

// darkNames returns the names of the first few dark hosts, for the order's record.
func darkNames(dark []DarkHost) (names []haven.HostID) {
	for _, d := range dark[:min(len(dark), maxListed)] {
		names = append(names, d.Host)
	}
	return names
}

// ExplainDark returns the end of a sentence about an order or a move, which names the hosts that
// were not waited for (P9). It returns "" if there are none.
func ExplainDark(dark []DarkHost) string {
	if len(dark) == 0 {
		return ""
	}
	var names []haven.HostID
	for _, d := range dark {
		names = append(names, d.Host)
	}
	return "; did not wait for " + plain.ListAtMost(names, maxListed) + ": no response, and no record of the VM there"
}
