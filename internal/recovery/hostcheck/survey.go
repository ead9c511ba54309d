// Package hostcheck tracks, on the master, which hosts meet the needs of which VMs. A need is something that a VM
// requires of a host in order to start there, such as access to a disk. The package decides what to ask the hosts
// and what their answers mean. It has no clock and does no I/O.
package hostcheck

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// NeedReadable stands in for a disk of a VM whose needs are not listed, as in a record that
// an old version stored. It is met by any readable file at that path.
const NeedReadable haven.NeedKind = "readable"

// How long a result is used before the host is asked again.
const (
	metFor   = 5 * time.Minute
	unmetFor = 10 * time.Second // short, so that an operator soon sees the effect of a fix
	// urgentFor applies to the unmet needs of a VM that is down.
	urgentFor = time.Second
)

// unknownFor is how long a question may go without a yes or no before that counts against the host.
const unknownFor = time.Minute

const (
	// MaxNeeds is the most needs in one question.
	MaxNeeds = 64
	// maxDue limits what one host is asked in one round.
	maxDue = 16 * MaxNeeds
	// maxResults is how many results the survey aims to keep. In a cluster that would have
	// more, each VM is checked on fewer hosts, but on minHosts at least.
	maxResults = 1 << 17
	minHosts   = 8
)

// Survey holds the hosts' answers. The zero value is ready, and safe for concurrent use.
//
// Its work grows with VMs times hosts, so it reuses a result until one of the inputs changes.
// The ledger counts as unchanged while its position is the same.
type Survey struct {
	mu    sync.Mutex
	hosts map[haven.HostID]*answers
	round uint64
	now   time.Time // of the latest round
	// unlisted is since when each VM has been without a list of needs.
	unlisted map[haven.VMID]time.Time
	// faults has the recovery.StorageFaults of each host, for readers that must not wait for mu.
	faults sync.Map
	// shortages has the recovery.SpaceShortages of each host in the same way.
	shortages sync.Map
	// unmet is replaced as a whole, so that recovery never waits for mu.
	unmet atomic.Pointer[map[haven.HostID]map[haven.Need]haven.NeedCheck]

	// nextDue is when the first result expires. Until then Due has no work, unless the ledger's position differs from
	// scanned.
	nextDue time.Time
	scanned ledger.Position
	// assessed caches the result of Assess. Every change to hosts or unlisted that could affect it resets it.
	assessed  assessed
	diskLists diskLists
}

// answers holds a host's results in one boot.
type answers struct {
	boot    haven.BootID
	results map[haven.Need]result
	storage storageAnswer
}

type result struct {
	check        haven.NeedCheck
	at           time.Time // when the answer arrived; zero if the host must be asked at once
	awaitedSince time.Time // since when a yes or no has been awaited
	round        uint64    // the last round (scan by Due) in which a VM had this need
}

// Question is what one host is to be asked.
type Question struct {
	Host  haven.HostID
	Boot  haven.BootID
	Needs []haven.Need
}

// Due returns the questions to send to the reachable hosts now, and forgets the results that no VM needs any more.
// urgent lists hosts for whose failure plan an operator is waiting. Their VMs are checked again even if the
// results are recent.
func (sv *Survey) Due(now time.Time, s *ledger.State, at ledger.Position, reachable func(haven.HostID) bool, urgent []haven.HostID) []Question {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	sv.now = now
	if len(urgent) == 0 && at == sv.scanned && now.Before(sv.nextDue) {
		return nil
	}
	sv.round++
	sv.scanned = at
	sv.nextDue = now.Add(metFor)
	sv.assessed = assessed{}
	targets := newTargets(s)
	sv.syncHosts(s, targets.all)
	due := map[haven.HostID][]haven.Need{}
	vms := watched(s)
	// A need that several VMs share is handled only for the first of them, so the most urgent VMs must come first.
	slices.SortStableFunc(vms, func(a, b *ledger.VM) int { return cmp.Compare(urgencyOf(a, urgent), urgencyOf(b, urgent)) })
	unlisted := sv.unlisted
	sv.unlisted = map[haven.VMID]time.Time{}
	for _, vm := range vms {
		if vm.RequirementsEpoch == 0 {
			sv.unlisted[vm.ID] = cmp.Or(unlisted[vm.ID], now)
		}
		sv.addDue(due, vm, targets.toAsk(vm), urgent)
	}
	for _, a := range sv.hosts {
		maps.DeleteFunc(a.results, func(_ haven.Need, r result) bool { return r.round != sv.round })
	}
	sv.publish(targets.all...)
	return sv.questions(due, targets.all, reachable)
}

// DueFor is like Due for one VM, whose policy may now allow other hosts. It forgets nothing.
func (sv *Survey) DueFor(now time.Time, s *ledger.State, id haven.VMID, reachable func(haven.HostID) bool) []Question {
	vm := s.VMs[id]
	if vm == nil || vm.Desired != ledger.DesiredRunning {
		return nil
	}
	sv.mu.Lock()
	defer sv.mu.Unlock()
	sv.now = now
	sv.round++
	sv.assessed = assessed{}
	targets := newTargets(s)
	sv.syncHosts(s, targets.all)
	due := map[haven.HostID][]haven.Need{}
	sv.addDue(due, vm, targets.toAsk(vm), nil)
	return sv.questions(due, targets.all, reachable)
}

// addDue adds to due the needs of a VM about which these hosts must be asked now. It skips those that this round has
// seen already. The caller holds mu.
func (sv *Survey) addDue(due map[haven.HostID][]haven.Need, vm *ledger.VM, hosts, urgent []haven.HostID) {
	needs, patience := needsOf(vm), urgencyOf(vm, urgent)
	for _, host := range hosts {
		results := sv.hosts[host].results
		for _, need := range needs {
			r := results[need]
			if r.round == sv.round {
				continue
			}
			r.round = sv.round
			expires := r.at.Add(lifetime(r.check, patience))
			if expires.Before(sv.nextDue) {
				sv.nextDue = expires
			}
			if len(due[host]) < maxDue && !sv.now.Before(expires) {
				due[host] = append(due[host], need)
				if len(urgent) == 0 { // An urgent round may end before it has asked every host.
					r.awaitedSince = cmp.Or(r.awaitedSince, sv.now)
				}
			}
			results[need] = r
		}
	}
}

// questions returns a question for each of the hosts that is reachable and has needs in due. The caller holds mu.
func (sv *Survey) questions(due map[haven.HostID][]haven.Need, hosts []haven.HostID, reachable func(haven.HostID) bool) (all []Question) {
	for _, host := range hosts {
		if len(due[host]) > 0 && reachable(host) {
			all = append(all, Question{Host: host, Boot: sv.hosts[host].boot, Needs: due[host]})
		}
	}
	return all
}

// The urgency of a VM's checks, most urgent first.
const (
	urgencyRequested = iota // an operator waits for its plan
	urgencyDown
	urgencyRunning
)

func urgencyOf(vm *ledger.VM, urgent []haven.HostID) int {
	switch {
	case slices.Contains(urgent, vm.Owner):
		return urgencyRequested
	case vm.Phase == ledger.PhaseFreed:
		return urgencyDown
	}
	return urgencyRunning
}

func lifetime(c haven.NeedCheck, patience int) time.Duration {
	switch {
	case patience == urgencyRequested:
		return 0
	case patience == urgencyDown && c.Met != haven.Yes:
		return urgentFor
	case c.Met == haven.Yes:
		return metFor
	}
	return unmetFor
}

// syncHosts keeps one record for each host, and starts it afresh when the host has rebooted.
func (sv *Survey) syncHosts(s *ledger.State, hosts []haven.HostID) {
	next := make(map[haven.HostID]*answers, len(hosts))
	for _, id := range hosts {
		next[id] = sv.hosts[id]
		if next[id] == nil || next[id].boot != s.Hosts[id].Boot {
			next[id] = &answers{boot: s.Hosts[id].Boot, results: map[haven.Need]result{}}
		}
	}
	for id, a := range sv.hosts {
		if next[id] != a {
			sv.faults.Delete(id)
			sv.shortages.Delete(id)
			sv.assessed = assessed{}
		}
	}
	sv.hosts = next
}

// Record stores a host's answer. Needs beyond the end of checks count as Unknown.
func (sv *Survey) Record(now time.Time, q Question, checks []haven.NeedCheck) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	a := sv.hosts[q.Host]
	if a == nil || a.boot != q.Boot {
		return
	}
	sv.nextDue, sv.assessed = time.Time{}, assessed{}
	for i, need := range q.Needs {
		r, wanted := a.results[need]
		if !wanted {
			continue
		}
		r.at = now
		r.check = haven.NeedCheck{}
		if i < len(checks) {
			r.check = checks[i]
		}
		r.awaitedSince = cmp.Or(r.awaitedSince, now)
		if r.check.Met != haven.Unknown {
			r.awaitedSince = time.Time{}
		}
		a.results[need] = r
	}
	sv.publish(q.Host)
}

// publish updates, for the given hosts, the snapshot that Unmet reads.
func (sv *Survey) publish(hosts ...haven.HostID) {
	next := map[haven.HostID]map[haven.Need]haven.NeedCheck{}
	if old := sv.unmet.Load(); old != nil {
		maps.Copy(next, *old)
		maps.DeleteFunc(next, func(id haven.HostID, _ map[haven.Need]haven.NeedCheck) bool { return sv.hosts[id] == nil })
	}
	for _, host := range hosts {
		delete(next, host)
		for need, r := range sv.hosts[host].results {
			if r.check.Met != haven.No {
				continue
			}
			if next[host] == nil {
				next[host] = map[haven.Need]haven.NeedCheck{}
			}
			next[host][need] = r.check
		}
	}
	sv.unmet.Store(&next)
}

// Unmet returns the needs that a host does not meet. The caller must not modify the map.
func (sv *Survey) Unmet(host haven.HostID) map[haven.Need]haven.NeedCheck {
	if all := sv.unmet.Load(); all != nil {
		return (*all)[host]
	}
	return nil
}

// answersOf returns a host's results in its current boot, or nil. The caller holds mu.
func (sv *Survey) answersOf(s *ledger.State, host haven.HostID) *answers {
	if a, h := sv.hosts[host], s.Hosts[host]; a != nil && h != nil && a.boot == h.Boot {
		return a
	}
	return nil
}

// check returns a host's latest result for a need, and whether a definite answer is overdue. Once it is overdue,
// an earlier Yes is returned as Unknown. The caller holds mu.
func (sv *Survey) check(a *answers, need haven.Need) (c haven.NeedCheck, overdue bool) {
	if a == nil {
		return c, false
	}
	r := a.results[need]
	overdue = r.check.Met != haven.No && sv.overdue(r.awaitedSince)
	if overdue && r.check.Problem == "" {
		return unanswered(), true
	}
	return r.check, overdue
}

// overdue reports whether an answer has been awaited for too long. While one is awaited and not
// overdue yet, time alone can change the assessments, so they are not reused.
func (sv *Survey) overdue(since time.Time) bool {
	if since.IsZero() {
		return false
	}
	if sv.now.Sub(since) >= unknownFor {
		return true
	}
	sv.assessed.reusable = false
	return false
}

func unanswered() haven.NeedCheck {
	return haven.NeedCheck{Problem: "the host check got no answer", Fix: "check the host's agent, network and storage with 'haven doctor'"}
}

// watched lists the VMs that may need another host.
func watched(s *ledger.State) (vms []*ledger.VM) {
	for _, id := range s.VMIDs() {
		if vm := s.VMs[id]; vm.Desired == ledger.DesiredRunning {
			vms = append(vms, vm)
		}
	}
	return vms
}

func needsOf(vm *ledger.VM) []haven.Need {
	needs := vm.Facts.Needs.Host
	for _, path := range recovery.UnlistedDisks(vm) {
		needs = append(needs, haven.Need{Kind: NeedReadable, Name: path})
	}
	return needs
}
