package ledger

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// EpochsOfGeneration is how far the epochs of one generation lie from those of the
// next. No VM is started so often.
const EpochsOfGeneration = 1_000_000_000

// FirstEpoch is the one with which a generation begins. The epochs of an earlier one
// are all below it, also those that a restored copy never heard of: so no order of one
// generation has the name of an order of another (P1).
func FirstEpoch(generation uint64) haven.Epoch {
	return haven.Epoch((max(generation, 1) - 1) * EpochsOfGeneration)
}

// Renewal says how a copy of the ledger, which may be old, becomes the next generation.
type Renewal struct {
	By string // the operator
	At time.Time
	// Seen is the highest generation that anybody is known to have seen.
	Seen uint64
	// Index is that of the newest entry of the log that goes on, however long the copy's was.
	// Nothing in the ledger may go back behind it.
	Index uint64
	// Present is the ledger that the copy takes the place of; nil when there is none. It
	// is changed, and not to be used any more.
	Present *State
	// Configured are the hosts of the configuration, with their roles.
	Configured map[haven.HostID]haven.Role
}

// Renew makes a snapshot into one of the next generation. What was true when it was
// taken may be true no more: hosts booted, joined and died, and VMs moved. So nothing is
// started in the new generation before every host that there may be has reported, is
// confirmed off in it, or was released by name; no order, proof, fence or incident of
// before goes on; what the present ledger knows of hosts and VMs is kept; and a VM that
// only the copy knows is not started without an operator's request.
func Renew(snapshot []byte, r Renewal) ([]byte, *State, error) {
	s, at, err := ReadSnapshot(snapshot)
	if err != nil {
		return nil, nil, fmt.Errorf("read ledger snapshot: %w", err)
	}
	if err := s.Renew(r); err != nil {
		return nil, nil, err
	}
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
	generation := max(s.Generation, r.Seen)
	firmware := s.backupFirmware()
	if p := r.Present; p != nil {
		if p.Cluster != "" && p.Cluster != s.Cluster {
			return fmt.Errorf("renew ledger: it is of cluster %q, this is %q", s.Cluster, p.Cluster)
		}
		if err := s.learnLevel(p); err != nil {
			return err
		}
		generation = max(generation, p.Generation)
		p.endIncidents(r)
		newer := s.newerHosts(p)
		s.learnVMs(p, newer, r.At)
		s.learnHosts(p, newer, r.At)
		s.learnSafetyLimits(p)
		s.Claims = p.Claims
		s.learnSigner(p)
		s.learnSettings(p, generation+1)
	}
	s.keepBackupFirmware(firmware)
	for id, role := range r.Configured {
		// One that joined after the copy was made may run VMs of which it knows nothing.
		if s.Hosts[id] == nil && len(s.Hosts) < MaxHosts {
			s.Hosts[id] = &Host{ID: id, Role: role}
		}
	}
	return s.Apply(Found{Cluster: s.Cluster, Generation: generation + 1, By: r.By, At: r.At}, Position{})
}

// learnLevel keeps the level from falling: what the present ledger knows of the hosts may
// be in its format. A copy of a higher level than hosts of today understand is refused,
// for their agents would end.
func (s *State) learnLevel(p *State) error {
	for _, id := range p.HostIDs() {
		if h := p.Hosts[id]; h.Boot != "" && h.Level < s.Level {
			return fmt.Errorf("renew ledger: it is at level %d, and host %s understands it up to level %d: upgrade that first", s.Level, id, h.Level)
		}
	}
	s.Level = max(s.Level, p.Level)
	return nil
}

// endIncidents closes what was under way. A power-off that was decided then is not sent
// now: if the host is in trouble still, that is a new incident.
func (s *State) endIncidents(r Renewal) {
	for _, in := range s.OpenIncidents() {
		for i := range in.Attempts {
			if a := &in.Attempts[i]; a.EndedAt.IsZero() {
				a.EndedAt, a.Detail = r.At, s.text(textNotFollowed)
			}
		}
		if in.On != nil && in.On.EndedAt.IsZero() {
			in.On.EndedAt, in.On.Detail = r.At, s.text(textNotFollowed)
		}
		in.Hold, in.Step, in.ClosedAt, in.Outcome = haven.Hold{}, haven.StepClosed, r.At, "the ledger was restored by "+r.By
		s.note(in, Entry{At: r.At, What: s.text(textClosed, in.Outcome)})
		s.finished(in.ID)
	}
	s.trimIncidents()
	for _, h := range s.Hosts {
		h.Incident = ""
	}
	// A migration of then is neither landed nor taken back now: its VM may have run
	// elsewhere for long (P1). The hosts' inventories say where it is.
	for _, vm := range s.VMs {
		vm.Incident = ""
		vm.endMove(MoveLost, "the ledger was restored", r.At)
		vm.Move = nil
	}
}

// newerHosts are those of which the present ledger knows at least as much as this copy.
func (s *State) newerHosts(p *State) map[haven.HostID]bool {
	newer := map[haven.HostID]bool{}
	for id, now := range p.Hosts {
		was := s.Hosts[id]
		newer[id] = was == nil || was.Boot == now.Boot || p.knowsNewer(now, was)
	}
	return newer
}

// learnVMs takes over what the present ledger knows of VMs: where they are, what they are
// and whether they are to run. One that it does not protect was taken from Haven after the
// copy was made, or lost; the copy cannot tell. It may be back in the hands of a libvirt
// that starts it when its host boots, so that Haven must not (P1).
func (s *State) learnVMs(p *State, newer map[haven.HostID]bool, at time.Time) {
	for id, vm := range s.VMs {
		if p.VMs[id] == nil {
			vm.GaveUp = &GaveUp{At: at, Why: s.text(textOnlyInBackup), Restored: true, Host: vm.Owner}
		}
	}
	for _, id := range p.VMIDs() {
		if now := p.VMs[id]; newer[now.Owner] && (s.VMs[id] != nil || len(s.VMs) < MaxVMs) {
			s.VMs[id] = now
		}
	}
	s.learnProtection(p)
}

// learnProtection takes over whom operators want to be protected. The rest of what they
// said is as in the copy.
func (s *State) learnProtection(p *State) {
	for id, w := range s.Wishes {
		if now := p.Wishes[id]; p.VMs[id] != nil && (now == nil || now.Protect == nil) {
			w.Protect = nil // its protection is by the configuration, whatever was said before
		}
	}
	for id, w := range p.Wishes { // whom Haven protects is as it is now; the policies are the copy's
		if w.Protect == nil || s.Wishes[id] == nil && len(s.Wishes) >= MaxWishes {
			continue
		}
		said := Wish{By: w.By, At: w.At, Protect: w.Protect}
		if old := s.Wishes[id]; old != nil {
			said.Policy = old.Policy
		}
		if s.Wishes == nil {
			s.Wishes = map[haven.VMID]*Wish{}
		}
		s.Wishes[id] = &said
	}
}

// learnHosts takes over what the present ledger knows of hosts: those that joined since,
// and the boots that came since. A VM of a boot that is over is free.
func (s *State) learnHosts(p *State, newer map[haven.HostID]bool, at time.Time) {
	s.LastSlot, s.FreeSlots = max(s.LastSlot, p.LastSlot), p.FreeSlots
	taken := map[uint16]bool{}
	for _, id := range p.HostIDs() {
		now, was := p.Hosts[id], s.Hosts[id]
		if !newer[id] {
			continue
		}
		if was != nil && was.Boot != "" && was.Boot != now.Boot {
			s.endBoot(was, RegisterHost{Host: id, Boot: now.Boot, At: at})
			s.keepStopped(id, now.Boot)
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
		if taken[h.Slot] { // by a host of a ledger that was begun again
			s.LastSlot++
			h.Slot = s.LastSlot
		}
		taken[h.Slot] = true
	}
	s.Removed = keepLast(append(slices.Clone(s.Removed), p.Removed...), MaxRemoved)
}

// knowsNewer says whether the boot of a host in this ledger came after the one in a copy.
// When that is not known the copy's stays: the host's next report, or a proof, decides.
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

// learnSafetyLimits takes over what holds Haven back now, and what was done since the copy.
func (s *State) learnSafetyLimits(p *State) {
	if p.Disarm != nil {
		d := *p.Disarm
		d.Finishing = nil
		s.Disarm = &d
	}
	s.Fences = since(s.Fences, p.Fences, func(f Fence) time.Time { return f.At }, MaxFences)
	s.Acts = trimActs(since(s.Acts, p.Acts, func(a Act) time.Time { return a.At }, MaxPowerActs+MaxOtherActs+MaxRefusedActs+2*MaxLesserActs))
	s.Decisions = since(s.Decisions, p.Decisions, func(d Decision) time.Time { return d.At }, MaxDecisions)
	s.Forgotten = max(s.Forgotten, p.Forgotten)
	// Who may come in is as it is now: a token that was revoked since does not come back.
	s.Tokens, s.Revoked = p.Tokens, keepLast(append(slices.Clone(s.Revoked), p.Revoked...), maxRevoked)
	s.Revocations = s.Revocations.Merge(p.Revocations)
}

// since adds to an old list what a newer one has after its end.
func since[T any](old, newer []T, at func(T) time.Time, most int) []T {
	all := slices.Clone(old)
	for _, v := range newer {
		if len(old) == 0 || at(v).After(at(old[len(old)-1])) {
			all = append(all, v)
		}
	}
	return keepLast(all, most)
}
