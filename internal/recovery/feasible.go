package recovery

import (
	"errors"
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// These checks tell whether an operator's request can be carried out now. They use the
// planner that would carry it out, and change nothing.

// ErrMustWait is wrapped by the error for a migration that may become possible later.
var ErrMustWait = errors.New("not possible now")

// mustWait marks an error with ErrMustWait and keeps its text.
type mustWait struct{ error }

func (mustWait) Is(target error) bool { return target == ErrMustWait }

// dryRun returns a temporary Machine for a single check. It knows nothing of earlier steps, and the commands and
// actions that it produces are discarded.
func dryRun(s *ledger.State, in Input, cfg Config) *Machine {
	m := New(cfg)
	m.in = in
	m.now = in.Now
	m.hostIDs = s.HostIDs()
	m.vmIDs = s.VMIDs()
	m.hostsWithFaults = hostsLacking(in)
	return m
}

// CheckReachable returns an error if a host's agent cannot be asked to do anything.
func CheckReachable(s *ledger.State, in Input, host haven.HostID) error {
	h, view := s.Hosts[host], in.Hosts[host]
	switch {
	case h == nil:
		return fmt.Errorf("%s has never joined the cluster", host)
	case h.ConfirmedOff():
		return fmt.Errorf("%s is off", host)
	case !view.Connected:
		return fmt.Errorf("%s does not respond", host)
	}
	return nil
}

// CheckMove returns why a running VM cannot migrate to a host, or to any host if none is given.
// The VM need not be in the ledger.
func CheckMove(s *ledger.State, in Input, cfg Config, vm *ledger.VM, to haven.HostID) error {
	if err := CheckReachable(s, in, vm.Owner); err != nil {
		return err
	}
	if err := movesAllowed(s); err != nil {
		return mustWait{err}
	}
	if to != "" {
		if err := CheckReachable(s, in, to); err != nil {
			return mustWait{err}
		}
	}
	if vm.InAnyMigration() {
		return nil // The VM is already migrating, so the source of its next migration is not known yet.
	}
	want := moveRequest{Cause: ledger.MoveOperator, Since: in.Now, to: to}
	if why := dryRun(s, in, cfg).migrations.obstacles(s, []pendingMove{{vm, want}})[0]; why != "" {
		return mustWait{errors.New(why)}
	}
	return nil
}

// CheckEvacuation returns why not all protected VMs of a host can migrate to other hosts.
func CheckEvacuation(s *ledger.State, in Input, cfg Config, host haven.HostID) error {
	if err := CheckReachable(s, in, host); err != nil {
		return err
	}
	var all []pendingMove
	for _, vm := range vmsOn(s, s.Hosts[host]) {
		if !vm.InAnyMigration() {
			all = append(all, pendingMove{vm: vm})
		}
	}
	if len(all) == 0 {
		return nil
	}
	if err := movesAllowed(s); err != nil {
		return mustWait{err}
	}
	var stuck []string
	for i, why := range dryRun(s, in, cfg).migrations.obstacles(s, all) {
		if why != "" {
			stuck = append(stuck, fmt.Sprintf("%s cannot migrate (%s)", all[i].vm.Name, why))
		}
	}
	if len(stuck) == 0 {
		return nil
	}
	if more := len(stuck) - maxNamesInMessage; more > 0 {
		stuck = append(stuck[:maxNamesInMessage], fmt.Sprintf("nor can %d more", more))
	}
	return mustWait{errors.New(strings.Join(stuck, "; "))}
}

// CheckStart returns why a stopped VM would not be started now: on a host, or on any host if none is given.
func CheckStart(s *ledger.State, in Input, cfg Config, vm *ledger.VM, on haven.HostID) error {
	if s.Disarm != nil {
		return errDisarmed(s)
	}
	if err := checkRunsNowhere(s, in, cfg, vm); err != nil {
		return err
	}
	if err := checkDisksFree(s, in, cfg, vm); err != nil {
		return err
	}
	return CheckStartFits(s, in, cfg, vm, on)
}

// CheckStartFits is the part of CheckStart that concerns the new host. It also takes a VM that waits for a start.
func CheckStartFits(s *ledger.State, in Input, cfg Config, vm *ledger.VM, on haven.HostID) error {
	requested := *vm
	requested.StartRequested = s.Level >= ledger.RecordedLevel
	want := PlanVMFor(s, &requested, cfg)
	want.Lacks = unmetBy(vm, hostsLacking(in), in)
	placement := dryRun(s, in, cfg).placement
	placement.allowLackingHostsAsLastChoice(vm, &want)
	placement.avoidFaultyStorage(vm, &want)
	return checkPlacement(want, on, Candidates(withStartRequest(s, vm), in, cfg), &cfg)
}

// CheckRetry returns why a retry would not lead to a start attempt now.
func CheckRetry(s *ledger.State, vm *ledger.VM) error {
	if s.BlockedByDisarm(vm.Incident) {
		return errDisarmed(s)
	}
	return nil
}

func errDisarmed(s *ledger.State) error {
	return fmt.Errorf("%s disarmed recovery ('haven arm' arms it)", s.Disarm.By)
}

func movesAllowed(s *ledger.State) error {
	if s.Disarm != nil {
		return errDisarmed(s)
	}
	if awaited := s.AwaitedHosts(); len(awaited) > 0 {
		return fmt.Errorf("%s must report first, after the restore of the ledger", plain.Join(awaited))
	}
	return nil
}

// obstacles returns, for each VM, why it cannot migrate, or an empty string.
func (mg *migrator) obstacles(s *ledger.State, all []pendingMove) []string {
	why := make([]string, len(all))
	for i, p := range mg.planMoves(s, all, nil) {
		info, _ := mg.in.Hosts[all[i].vm.Owner].CurrentInventory().Find(all[i].vm.ID)
		switch {
		case p.Host == "" && p.Hold != "":
			why[i] = p.Why
		case info.State == haven.VMPaused && info.StateClass() != haven.ClassMoving:
			why[i] = "it is paused"
		}
	}
	return why
}
