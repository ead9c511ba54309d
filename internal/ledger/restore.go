package ledger

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// EpochsOfGeneration is the size of each generation's range of epochs. No VM is started that often.
const EpochsOfGeneration = 1_000_000_000

// FirstEpoch returns the lowest epoch of a generation. It exceeds all epochs of earlier generations,
// even those that a restored backup does not contain, so order IDs are never reused (P1).
func FirstEpoch(generation uint64) haven.Epoch {
	return haven.Epoch((max(generation, 1) - 1) * EpochsOfGeneration)
}

// Renewal holds the parameters for restoring a backup as the ledger's next generation.
type Renewal struct {
	By string // the operator
	At time.Time
	// HighestGeneration is the highest generation that any host is known to have seen.
	HighestGeneration uint64
	// Index is the newest index of the log that continues after the restore, regardless of the backup's
	// index. The ledger's position must not fall below it.
	Index uint64
	// CurrentLedger is the ledger that the backup replaces, or nil. Renew modifies it, so the caller must not
	// use it afterwards.
	CurrentLedger *State
	// Configured are the hosts of the configuration, with their roles.
	Configured map[haven.HostID]haven.Role
}

// Renew turns a snapshot into the next generation of the ledger. Since it was taken, hosts may have
// booted, joined or died, and VMs may have moved.
//
// Therefore no VM starts in the new generation until every possible host has reported, is confirmed
// off again, or was released by an operator. Earlier orders, proofs, fence attempts and incidents end.
// The current ledger's records of hosts and VMs are kept, and a VM that only the snapshot has is
// started only at an operator's request. The result is at MinLevel or higher.
func Renew(snapshot []byte, r Renewal) ([]byte, *State, error) {
	s, at, err := ReadSnapshot(snapshot)
	if err != nil {
		return nil, nil, fmt.Errorf("read ledger snapshot: %w", err)
	}
	if err := s.Renew(r); err != nil {
		return nil, nil, err
	}
	s.raiseTo(MinLevel)
	if err := s.check(); err != nil {
		return nil, nil, fmt.Errorf("renew ledger: %w", err)
	}
	at.Index = r.Index
	data, err := writeSnapshot(s, at)
	return data, s, err
}

// Renew makes a copy of the ledger the next generation, as the function Renew describes.
func (s *State) Renew(r Renewal) error {
	if r.By == "" {
		return errors.New("renew ledger: no operator is named")
	}
	s.endIncidents(r)
	s.Rebalance = nil // Its moves were planned for another state.
	generation := max(s.Generation, r.HighestGeneration)
	firmware := s.backupFirmware()
	if p := r.CurrentLedger; p != nil {
		if p.Cluster != "" && p.Cluster != s.Cluster {
			return fmt.Errorf("renew ledger: it is of cluster %q, this is %q", s.Cluster, p.Cluster)
		}
		if err := s.mergeLevel(p); err != nil {
			return err
		}
		generation = max(generation, p.Generation)
		p.endIncidents(r)
		newer := s.newerHosts(p)
		s.mergeVMs(p, newer, r.At)
		s.mergeRecorded(p)
		s.mergeHosts(p, newer, r.At)
		s.mergeSafetyLimits(p)
		s.Claims = p.Claims
		s.mergeSigner(p)
		s.mergeSettings(p, generation+1)
	}
	s.keepBackupFirmware(firmware)
	for id, role := range r.Configured {
		// A host that joined after the backup may run VMs that the backup does not know.
		if s.Hosts[id] == nil && len(s.Hosts) < MaxHosts {
			s.Hosts[id] = &Host{ID: id, Role: role}
		}
	}
	return s.Apply(Found{Cluster: s.Cluster, Generation: generation + 1, By: r.By, At: r.At}, Position{})
}

// mergeLevel keeps the level from falling, because the records taken from the current ledger p may
// need it. It rejects a backup that would raise the level beyond a registered host, whose agent would exit.
func (s *State) mergeLevel(p *State) error {
	if s.Level <= p.Level {
		s.Level = p.Level
		return nil
	}
	for _, id := range p.HostIDs() {
		if h := p.Hosts[id]; h.Boot != "" && h.Level < s.Level {
			return fmt.Errorf("renew ledger: it is at level %d, and host %s understands it up to level %d: upgrade that first", s.Level, id, h.Level)
		}
	}
	return nil
}

// endIncidents closes the open incidents, so that a power-off that was pending then is not sent now.
// If the host is still failing, it gets a new incident.
func (s *State) endIncidents(r Renewal) {
	for _, in := range s.OpenIncidents() {
		for i := range in.Attempts {
			if a := &in.Attempts[i]; a.EndedAt.IsZero() {
				a.EndedAt, a.Detail = r.At, s.text(textNotFollowed)
			}
		}
		if in.PowerOn != nil && in.PowerOn.EndedAt.IsZero() {
			in.PowerOn.EndedAt, in.PowerOn.Detail = r.At, s.text(textNotFollowed)
		}
		in.Hold, in.Step, in.ClosedAt, in.Outcome = haven.Hold{}, haven.StepClosed, r.At, "the ledger was restored by "+r.By
		s.addTimelineEntry(in, Entry{At: r.At, What: s.text(textClosed, in.Outcome)})
		s.endDisarmExemption(in.ID)
	}
	s.trimIncidents()
	for _, h := range s.Hosts {
		h.Incident = ""
	}
	// An old migration is neither completed nor rolled back, because its VM may have run elsewhere since
	// (P1). The hosts' inventories will show where it is.
	for _, vm := range s.VMs {
		vm.Incident = ""
		vm.endMove(MoveLost, "the ledger was restored", r.At)
		vm.MoveRequest = nil
	}
}

// newerHosts returns the hosts whose record in the current ledger p is at least as recent as the backup's.
func (s *State) newerHosts(p *State) map[haven.HostID]bool {
	newer := map[haven.HostID]bool{}
	for id, now := range p.Hosts {
		was := s.Hosts[id]
		newer[id] = was == nil || was.Boot == now.Boot || p.knowsNewer(now, was)
	}
	return newer
}

// mergeVMs copies the VM records of the current ledger p into the backup. A VM that only the backup
// has was either unprotected since or lost. libvirt may autostart it again, so Haven must not start it
// (P1).
func (s *State) mergeVMs(p *State, newer map[haven.HostID]bool, at time.Time) {
	for id, vm := range s.VMs {
		if p.VMs[id] == nil {
			vm.GaveUp = &GaveUp{At: at, Why: s.text(textOnlyInBackup), Restored: true, Host: vm.Owner}
		}
	}
	for _, id := range p.VMIDs() {
		if now := p.VMs[id]; newer[now.Owner] && (s.VMs[id] != nil || len(s.VMs) < MaxVMs) {
			s.VMs[id] = now
			s.keepOverride(id)
		}
	}
	s.mergeProtection(p)
}

// mergeProtection takes the overrides of protection from the current ledger p. Overrides of policies
// stay as in the backup.
func (s *State) mergeProtection(p *State) {
	for id, w := range s.Overrides {
		if now := p.Overrides[id]; p.VMs[id] != nil && (now == nil || now.Protect == nil) {
			w.Protect = nil // the configuration decides now, despite the backup's override
		}
	}
	for id, w := range p.Overrides {
		if w.Protect == nil || (s.Overrides[id] == nil && len(s.Overrides) >= MaxOverrides) {
			continue
		}
		override := Override{By: w.By, At: w.At, Protect: w.Protect}
		if old := s.Overrides[id]; old != nil {
			override.Policy = old.Policy
		}
		if s.Level >= RulesLevel {
			override.Name = w.Name
		}
		if s.Overrides == nil {
			s.Overrides = map[haven.VMID]*Override{}
		}
		s.Overrides[id] = &override
	}
}

// mergeHosts copies new hosts and newer boots from the current ledger p, and frees the VMs of boots
// that have ended.
func (s *State) mergeHosts(p *State, newer map[haven.HostID]bool, at time.Time) {
	s.LastSlot, s.FreeSlots = max(s.LastSlot, p.LastSlot), p.FreeSlots
	taken := map[uint16]bool{}
	for _, id := range p.HostIDs() {
		now, was := p.Hosts[id], s.Hosts[id]
		if !newer[id] {
			continue
		}
		if was != nil && was.Boot != "" && was.Boot != now.Boot {
			s.endBoot(was, RegisterHost{Host: id, Boot: now.Boot, At: at})
			s.carryOverStoppedVMs(id, now.Boot)
			now.PastBoots = union(was.PastBoots, now.PastBoots)
		}
		s.Hosts[id] = now
		taken[now.Slot] = true
	}
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		if p.Hosts[id] == h || h.Slot == 0 {
			continue
		}
		if taken[h.Slot] { // a ledger that was started from scratch gave the slot to another host
			s.LastSlot++
			h.Slot = s.LastSlot
		}
		taken[h.Slot] = true
	}
	s.Removed = keepLast(append(slices.Clone(s.Removed), p.Removed...), MaxRemoved)
}

// knowsNewer reports whether a host's boot in this ledger is newer than its boot in the backup. In
// doubt the backup's boot stays, until the host reports or is confirmed off.
func (s *State) knowsNewer(now, was *Host) bool {
	switch {
	case was.Boot == "" || slices.Contains(now.PastBoots, was.Boot):
		return true
	case now.Boot == "" || slices.Contains(was.PastBoots, now.Boot):
		return false
	}
	return now.Generation == s.Generation // it has reported in the present ledger
}

// union adds to the past boots of an old record those of a newer one.
func union(old, newer []haven.BootID) []haven.BootID {
	all := slices.DeleteFunc(slices.Clone(old), func(b haven.BootID) bool { return slices.Contains(newer, b) })
	return keepLast(append(all, newer...), MaxPastBoots)
}

// mergeSafetyLimits copies from the current ledger p the disarm, the credentials, and the history
// since the backup.
func (s *State) mergeSafetyLimits(p *State) {
	if p.Disarm != nil {
		d := *p.Disarm
		d.Finishing = nil
		s.Disarm = &d
	}
	s.Fences = appendNewer(s.Fences, p.Fences, func(f Fence) time.Time { return f.At }, MaxFences)
	s.AuditLog = p.trimAuditLog(appendNewer(s.AuditLog, p.AuditLog, func(a Act) time.Time { return a.At }, 2*maxActs))
	s.Decisions = appendNewer(s.Decisions, p.Decisions, func(d Decision) time.Time { return d.At }, MaxDecisions)
	s.MaxRemovedEpoch = max(s.MaxRemovedEpoch, p.MaxRemovedEpoch)
	// Keep the current credentials, so that a revoked token does not become valid again.
	s.Tokens, s.RevokedTokenHashes = p.Tokens, keepLast(append(slices.Clone(s.RevokedTokenHashes), p.RevokedTokenHashes...), maxRevoked)
	s.Revocations = s.Revocations.Merge(p.Revocations)
}

// appendNewer returns old plus the items of newer that are later than old's last item, trimmed to the
// given number.
func appendNewer[T any](old, newer []T, at func(T) time.Time, most int) []T {
	all := slices.Clone(old)
	for _, v := range newer {
		if len(old) == 0 || at(v).After(at(old[len(old)-1])) {
			all = append(all, v)
		}
	}
	return keepLast(all, most)
}
