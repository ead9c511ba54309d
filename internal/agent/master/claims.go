package master

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// firstReportsWithin is how long a new master waits for all hosts' reports before it allows a start.
const firstReportsWithin = time.Second

// ServeClaim answers a claim, which is a host's request for permission to start a VM that a user is starting
// through libvirt. It records the claim in the ledger before it allows the start.
func (sv *Server) ServeClaim(ctx context.Context, from haven.HostID, q peer.ClaimRequest) (peer.ClaimAnswer, error) {
	m := sv.reconciler.CurrentTerm()
	if m == nil {
		return peer.ClaimAnswer{}, haven.ErrNotMaster
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	if in := m.LastInput(); q.MaybeIncoming && in != nil && recovery.Departing(*in, q.Claim.VM, from) {
		return peer.ClaimAnswer{}, nil
	}
	q.Claim.Host, q.Claim.At = from, time.Now()
	refusal, inUse, err := sv.claim(ctx, m, q)
	if err != nil || refusal != "" || q.Claim.Firmware {
		return peer.ClaimAnswer{Refusal: refusal, InUse: inUse}, err
	}
	firmware, err := sv.firmwareFor(ctx, m, q.Claim)
	if err != nil && !q.Override { // An override starts the VM anyway, and the stored copy is the best there is.
		return peer.ClaimAnswer{Refusal: fmt.Sprintf("its UEFI variables and TPM state are not available: %v. Try again, or start it on its last host", err)}, nil
	}
	answer := peer.ClaimAnswer{Firmware: firmware}
	sv.withRecoveryInput(m, func(s *ledger.State, in recovery.Input, _ recovery.Config) { answer.LastRun = lastRun(s, in, q.Claim) })
	return answer, nil
}

// ServeCheckMemory answers whether a VM may resume saved memory. It records nothing: a claim follows.
func (sv *Server) ServeCheckMemory(_ context.Context, from haven.HostID, q peer.MemoryRequest) (answer peer.ClaimAnswer, _ error) {
	m := sv.reconciler.CurrentTerm()
	if m == nil {
		return answer, haven.ErrNotMaster
	}
	memory := recovery.SavedMemory{VM: q.VM, Host: from, SavedAt: q.SavedAt, Managed: q.Managed}
	sv.withRecoveryInput(m, func(s *ledger.State, in recovery.Input, cfg recovery.Config) {
		answer.Refusal, answer.InUse = refusalFor(recovery.CheckSavedMemory(s, in, cfg, memory))
	})
	return answer, nil
}

// acquire takes a lock that is a channel with capacity 1. It returns false if ctx ends first.
func acquire(ctx context.Context, lock chan struct{}) bool {
	select {
	case lock <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// claim commits a claim, or returns why it is refused. Claims are decided one at a time, so that each decision sees
// the earlier claims. The reconcile loop is paused during the conflict check and the commit, but not during the
// slower capacity check.
func (sv *Server) claim(ctx context.Context, m *Term, q peer.ClaimRequest) (refusal string, inUse bool, err error) {
	// A refusal must not wait for slow commits: without an answer in time, the host may allow the start.
	lookups, conflict := sv.checkWithLookups(ctx, m, q)
	if refusal, inUse = refusalFor(conflict); refusal != "" {
		return refusal, inUse, nil
	}
	if !acquire(ctx, sv.claiming) {
		return "", false, ctx.Err()
	}
	defer func() { <-sv.claiming }()
	_ = sv.d.Consensus.SettleCommits(ctx) // If this fails, the claim is not confirmed below.
	if len(lookups) > 0 {
		// A VM that had ended may have been claimed again before this claim's turn.
		lookups, conflict = sv.checkWithLookups(ctx, m, q)
		if refusal, inUse = refusalFor(conflict); refusal != "" {
			return refusal, inUse, nil
		}
	}
	var shortage recovery.Shortage
	if !q.Claim.Firmware { // With Firmware set, the host only confirms a restore for a claim that was already admitted.
		shortage = sv.findShortage(ctx, m, func(s *ledger.State, in recovery.Input, cfg recovery.Config) recovery.Admission {
			s, in = lookups.Applied(s, in, cfg)
			return recovery.PrepareAdmission(s, in, cfg, q.Claim)
		})
	}
	if !acquire(ctx, sv.reconciler.passLock) {
		return "", false, ctx.Err()
	}
	defer func() { <-sv.reconciler.passLock }()
	c, settings := q.Claim, sv.d.Config.Current().Restart
	sv.withRecoveryInput(m, func(s *ledger.State, in recovery.Input, cfg recovery.Config) {
		unheard := slices.ContainsFunc(s.HostsThatMayHaveVMs(), func(id haven.HostID) bool { return !in.Hosts[id].Connected })
		vm := s.VMs[c.VM]
		c = withKnownDisks(s, q)
		refusal, inUse = refusalFor(conflictOf(s, in, cfg, q, lookups))
		switch {
		case refusal != "": // Check this first: after a mere error, the host may allow the start.
		case !s.IsLiveBoot(c.Host, c.Boot) || (unheard && in.Now.Sub(m.ReadyAt) < firstReportsWithin):
			err = fmt.Errorf("the master is waiting for this or another host to register: %w", haven.ErrUnavailable)
		case q.Override:
		case needsFirmware(vm, c.Host) && vm.LacksFirmware() && settings.StartGuard == config.GuardEnforce:
			refusal = fmt.Sprintf("only %s has its current UEFI variables and TPM state. Start it there, or run: haven vms %s", vm.LastHost, plain.ShellQuote(vm.Name))
		case shortage.Why != "" && settings.Admission == config.GuardEnforce:
			refusal = shortage.Why + ". " + capacityAdvice
		case sv.d.Consensus.HasPendingCommits():
			err = fmt.Errorf("the master is waiting for an earlier commit: %w", haven.ErrUnavailable)
		}
	})
	if err != nil || refusal != "" {
		return refusal, inUse, err
	}
	if err = sv.commit(ctx, ledger.ClaimStart{Claim: c}); errors.Is(err, ledger.ErrRejected) {
		if q.Override { // The ledger records no second holder, but the VM starts and needs its firmware state.
			return "", false, nil
		}
		sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { inUse = s.OtherPermittedHost(c.VM, c.Host) != "" })
		return ledger.Reason(err), inUse, nil
	}
	if err == nil {
		sv.warnOfShortage(c.VM, c.Name, shortage)
	}
	return "", false, err
}

// withKnownDisks returns the claim, with the disks from the ledger added if the host could not identify them.
func withKnownDisks(s *ledger.State, q peer.ClaimRequest) ledger.Claim {
	c := q.Claim
	if vm := s.VMs[c.VM]; q.DisksUnidentified && vm != nil {
		c.Writes = slices.Concat(vm.Facts.Needs.Writes, c.Writes)
	}
	return c
}

// conflictOf returns why a claim conflicts with the ledger, or nil if it does not or an operator has allowed the start.
func conflictOf(s *ledger.State, in recovery.Input, cfg recovery.Config, q peer.ClaimRequest, lookups recovery.Lookups) error {
	s, in = lookups.Applied(s, in, cfg)
	conflict := recovery.CheckClaim(s, in, cfg, withKnownDisks(s, q), q.MigratedAway)
	if conflict == nil || q.Override {
		return nil
	}
	return conflict
}

// refusalFor returns the fields of a ClaimAnswer for a conflict, which may be nil.
func refusalFor(conflict error) (refusal string, inUse bool) {
	if conflict == nil {
		return "", false
	}
	return conflict.Error(), errors.As(conflict, new(recovery.InUseError))
}

// withRecoveryInput calls read with what the recovery machine would see now.
func (sv *Server) withRecoveryInput(m *Term, read func(*ledger.State, recovery.Input, recovery.Config)) {
	cfg := sv.reconciler.RecoveryConfig()
	in, reports := sv.reconciler.CurrentInput(m)
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		sv.reconciler.FillLedgerViews(s, &in, reports)
		read(s, in, cfg)
	})
}

func (sv *Server) commit(ctx context.Context, c ledger.Command) error {
	rejected, err := sv.d.Consensus.Commit(ctx, c)
	sv.d.Detector.Wake()
	return errors.Join(append(rejected, err)...)
}

// needsFirmware reports whether a host's own files are not a VM's newest firmware state.
func needsFirmware(vm *ledger.VM, host haven.HostID) bool {
	return vm != nil && vm.Facts.Needs.FirmwareState && (vm.LastHost != host || vm.RestoresFirmware())
}

// firmwareFor returns the encrypted firmware state that the claiming host must restore, or nil. It first fetches
// the guest's latest changes from the VM's last host.
func (sv *Server) firmwareFor(ctx context.Context, m *Term, c ledger.Claim) ([]byte, error) {
	read := func() (vm ledger.VM) {
		sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
			if v := s.VMs[c.VM]; needsFirmware(v, c.Host) && v.Firmware.Current() {
				vm = *v
			}
		})
		return vm
	}
	vm := read()
	if vm.ID == "" {
		return nil, nil
	}
	xml, err := vm.Definition.Unpack()
	if err == nil {
		err = sv.reconciler.actions.collectFirmware(ctx, m, &vm, xml)
	}
	return read().Firmware.Data, err
}
