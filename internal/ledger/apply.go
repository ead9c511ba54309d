// Package ledger is the replicated state of a cluster: hosts, VMs with their owners and epochs,
// incidents, start orders and the fencing history. Applying a command is deterministic, so all agents
// that apply the same log have the same state.
//
// Each command checks its own preconditions. This is the last defence against running a VM twice (P1):
// an unsafe start is rejected no matter who proposes it. Labels such as P1 refer to
// docs/dev/safety-rules.md.
package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Apply applies one command. If the command is not valid in this state, Apply changes nothing and
// returns an error that wraps ErrRejected. Repeating a command has no effect and is not an error.
func (s *State) Apply(c Command, at Position) error {
	if n := commandLevel(c); n > s.Level {
		return fmt.Errorf("%s: %w", c.kind(), rejectReworded(oldLevel, "this needs ledger level %d, but the cluster is at level %d; upgrade all hosts first", n, s.Level))
	}
	if err := c.apply(s, at); err != nil {
		return fmt.Errorf("%s: %w", c.kind(), err)
	}
	return nil
}

func (c Found) apply(s *State, _ Position) error {
	if s.Generation == c.Generation && s.Cluster == c.Cluster {
		return nil
	}
	if c.Generation <= s.Generation {
		return reject("generation %d is not newer than %d", c.Generation, s.Generation)
	}
	if s.Cluster != "" && s.Cluster != c.Cluster {
		return reject("this is the ledger of cluster %q, not of %q", s.Cluster, c.Cluster)
	}
	s.Cluster, s.Generation = c.Cluster, c.Generation
	s.Invitations = nil // A later generation is a restore from a backup, whose invitations may have been used since.
	// Work that was in progress in the backup must not migrate VMs, reboot hosts or power them off.
	s.stopRebalance("the ledger was restored", c.At)
	s.interruptRoll(RollCancelled, "the ledger was restored", c.At)
	s.endShutdown(c.At)
	for _, h := range s.Hosts {
		h.ReleasedBy = ""
		// The watchdog may have been disarmed since the backup was taken.
		h.Watchdog, h.WatchdogReportNumber = haven.Watchdog{}, 0
		h.Lease = h.Lease.afterRestore()
		s.invalidateProofs(h)
	}
	s.restartCompleteRecords(c.At)
	first := FirstEpoch(c.Generation)
	s.MaxRemovedEpoch = max(s.MaxRemovedEpoch, first)
	for _, vm := range s.VMs {
		vm.Epoch = max(vm.Epoch, first) // an open order is no longer valid
		vm.StartRequested = false       // It may have been carried out or cancelled since the backup.
		vm.ListedInBoot = ""            // It may have moved since, to a host that is dead now.
	}
	for _, vm := range s.Recorded {
		vm.Epoch = max(vm.Epoch, first)
	}
	return nil
}

// invalidateProofs drops a host's proofs from an earlier generation. A restored ledger does not know
// about later boots, so the host must report or be confirmed off again (P1).
func (s *State) invalidateProofs(h *Host) {
	h.ShutdownProof = nil
	h.invalidateCut()
	h.Takeover().abandonGuests()
	if h.Proof == nil {
		return
	}
	h.Proof = nil
	if in := s.Incidents[h.Incident]; in != nil && in.Proof != nil {
		h.Incident = "" // The incident stays open for its VMs, but the host may get a new one.
	}
}

func (c RegisterHost) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil {
		h = &Host{ID: c.Host}
	}
	level := max(c.Level, firstLevel)
	switch {
	case c.Boot == "" || c.State == "":
		return reject("host %s gives no boot id or no agent-state id", c.Host)
	case level < s.Level:
		return reject("the agent of host %s, version %q, understands the ledger up to level %d, and it is at %d: install the version that the other hosts have", c.Host, c.Version, level, s.Level)
	case s.Hosts[c.Host] == nil && len(s.Hosts) >= MaxHosts:
		return reject("%d hosts are registered, the limit", MaxHosts)
	case s.isRemovedBoot(c.Host, c.Boot):
		return reject("boot %s of host %s is over: the host was removed", c.Boot, c.Host)
	case slices.Contains(h.PastBoots, c.Boot):
		return reject("boot %s of host %s is over", c.Boot, c.Host)
	case h.Boot == c.Boot && h.HasProof():
		return rejectReworded(oldBootDead, "boot %s of host %s is confirmed off (%s)", c.Boot, c.Host, h.Proof.Kind)
	case h.State == c.State && c.Incarnation < h.Incarnation:
		return reject("host %s registered as incarnation %d already, not %d", c.Host, h.Incarnation, c.Incarnation)
	case h.State == c.State && c.Incarnation == h.Incarnation && c.Boot != h.Boot:
		return reject("host %s registered incarnation %d in boot %s already: is its data directory a copy?", c.Host, c.Incarnation, h.Boot)
	case h.Boot == c.Boot && slices.Contains(h.PastStates, c.State):
		return reject("agent state %s of host %s was given up in this boot", c.State, c.Host)
	case h.Boot == c.Boot && h.Role != haven.RoleWitness && c.Role == haven.RoleWitness:
		return rejectReworded(oldNoWitness, "host %s may still have VMs; reboot it before making it a witness", c.Host)
	case s.fromAnotherMachine(h, c):
		return reject("another machine is registered as %s, and is not confirmed off", c.Host)
	}
	s.Hosts[c.Host] = h
	switch {
	case h.Boot == "":
	case h.Boot != c.Boot:
		s.endBoot(h, c)
		h.clearHeldBoot()
		h.PastStates = nil
	case h.State != c.State:
		h.PastStates = keepLast(append(h.PastStates, h.State), MaxPastBoots)
	}
	fresh := h.Boot != c.Boot
	h.resetWatchdog(c)
	h.forgetImpostor(c.Boot)
	h.Role, h.Address, h.Boot, h.State, h.Incarnation = c.Role, c.Address, c.Boot, c.State, c.Incarnation
	h.Generation, h.RegisteredAt, h.ReleasedBy, h.ShutdownProof = s.Generation, c.At, "", nil
	h.Version, h.Level = c.Version, level
	if c.UUID != "" {
		h.UUID = c.UUID
	}
	s.assignSlot(h)
	if fresh {
		s.retryWaitingVMs(c.Host)
	}
	s.carryOverStoppedVMs(c.Host, c.Boot)
	return nil
}

// carryOverStoppedVMs carries a host's stopped VMs over to its new boot, so that the host still owns them after a
// reboot.
func (s *State) carryOverStoppedVMs(host haven.HostID, boot haven.BootID) {
	for _, vm := range s.VMs {
		if vm.Owner == host && vm.Phase == PhaseOwned && vm.Desired == DesiredStopped {
			vm.OwnerBoot = boot
		}
	}
}

// endBoot handles the registration of a newer boot, which proves that the old boot and all its VMs have ended.
func (s *State) endBoot(h *Host, c RegisterHost) {
	h.PastBoots = keepLast(append(h.PastBoots, h.Boot), MaxPastBoots)
	h.StaleCopies, h.Lease = nil, HostLease{}
	if s.Level >= failuresLevel {
		h.RebootedAt = c.At
	}
	proved := h.HasProof()
	proof := haven.Proof{
		Kind: haven.ProofReboot, Host: h.ID, Boot: h.Boot, By: string(h.ID), At: c.At,
		Detail: s.text(textBootRegistered, c.Boot),
	}
	freed := s.freeOwned(h.ID, h.Boot, Freed{By: FreedByReboot, Host: h.ID, Boot: h.Boot, At: c.At, Detail: proof.Detail}, h.Incident)
	in := s.Incidents[h.Incident]
	h.Incident = "" // The incident concerns the old boot. The new boot may need its own.
	if in == nil || proved {
		return
	}
	in.Proof = &proof
	if len(in.Attempts) > 0 {
		h.markFenced(in, proof) // The host counts as fenced even though no device reported it off.
	}
	in.addVMs(freed)
	s.setHold(in, haven.Hold{}, Entry{At: c.At, By: h.ID})
	in.Step = haven.StepProved
	s.addTimelineEntry(in, Entry{At: c.At, By: h.ID, What: s.text(textRebooted)})
}

// freeOwned frees the VMs that a host ran, or was ordered to run, in one boot: it marks them as no longer
// running there, so that they may be started elsewhere. It returns the IDs of the protected ones, sorted.
func (s *State) freeOwned(host haven.HostID, boot haven.BootID, why Freed, incident haven.IncidentID) []haven.VMID {
	s.recordStopped(host, boot, why.At, incident)
	s.beginRecordedOutages(why, incident)
	var ids []haven.VMID
	for id, vm := range s.VMs { // The order does not matter: the VMs are independent.
		if vm.Owner != host || vm.OwnerBoot != boot || vm.Phase == PhaseFreed {
			continue
		}
		if vm.StopRequested() {
			s.completeStopRequest(vm)
		}
		if vm.Desired != DesiredRunning {
			continue
		}
		s.beginOutage(vm, why, incident)
		s.noteEndOfRun(vm)
		vm.free(why)
		if vm.Unprotected {
			continue // The VM is tracked but not protected, so the incident does not wait for its restart.
		}
		if incident != "" {
			vm.Incident = incident
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func (vm *VM) free(why Freed) {
	vm.Phase = PhaseFreed
	vm.Freed = &why
	vm.Hold = haven.Hold{}
	vm.ShutdownAskedUntil = time.Time{}
	if vm.QueuedAt.IsZero() {
		vm.QueuedAt = why.At
	}
}

func (c ReleaseHost) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil {
		return notRegistered(c.Host)
	}
	if c.By == "" {
		return reject("no operator is named")
	}
	h.ReleasedBy = c.By
	return nil
}

func (c LearnPower) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil {
		return notRegistered(c.Host)
	}
	if h.Power.Distrust != "" && c.Distrust == "" && c.By == "" {
		return reject("the BMC of %s is distrusted and no operator is named", c.Host)
	}
	if c.By != "" {
		switch c.NewClearCount {
		case h.Power.ClearCount:
			return nil
		case h.Power.ClearCount + 1:
			// An operator clears the distrust. NewClearCount numbers such requests and ClearCount counts those applied, so a
			// repeated command has no effect. The BMC may have been replaced, so its identity is learnt again.
			h.Power = h.Power.accept(c.GUID)
			if !c.At.IsZero() {
				s.addAudit(Act{Action: ActTrust, Host: c.Host, By: c.By, Reason: c.Reason, At: c.At})
			}
			return nil
		}
		return reject("the BMC of %s was cleared %d times, this would be the %dth", c.Host, h.Power.ClearCount, c.NewClearCount)
	}
	if c.GUID != "" {
		h.Power.GUID = c.GUID
	}
	if s.Level >= restoreTrustLevel && c.Distrust != h.Power.Distrust {
		h.Power.WrongTarget, h.Power.Requested = c.WrongTarget, TrustRequest{}
	}
	h.Power.Distrust = c.Distrust
	return nil
}

// checkCurrentBoot returns a rejection unless boot is the host's registered boot and is not confirmed off.
func (s *State) checkCurrentBoot(host haven.HostID, boot haven.BootID) error {
	h := s.Hosts[host]
	switch {
	case h == nil:
		return notRegistered(host)
	case h.Boot != boot:
		return reject("host %s is registered with boot %s, not %s", host, h.Boot, boot)
	case h.HasProof():
		return rejectReworded(oldHostDead, "%[2]s is confirmed off until it reboots", boot, host)
	case h.ConfirmedOff():
		return rejectReworded(oldHostOff, "%[2]s shut down and is confirmed off", boot, host)
	}
	return nil
}

func keepLast[T any](list []T, n int) []T {
	if len(list) > n {
		return slices.Clone(list[len(list)-n:])
	}
	return list
}
