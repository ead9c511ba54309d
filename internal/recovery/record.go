package recovery

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// CopyDefinition asks an agent for the definition of a VM that stays unprotected. It sets the same fields of Done as a
// FetchDefinition.
type CopyDefinition struct {
	Host haven.HostID
	VM   haven.VMID
}

const copyKeyPrefix = "copy/"

// Key allows one request per host and VM at a time.
func (a CopyDefinition) Key() string { return copyKeyPrefix + string(a.Host) + "/" + string(a.VM) }

const (
	// recordAfter is how long a definition must exist before it is recorded. A VM that is created and started at once
	// is protected instead, and one that a job deletes at once leaves no trace in the log.
	recordAfter = 2 * time.Second
	// dropAfter is how long a definition must be gone before its record is dropped. Tools edit a VM by undefining it,
	// and a VM that migrates appears on its target a moment later.
	dropAfter = 5 * time.Second
	// copyAgain is the least time between two copies of a VM. It doubles, up to maxCopyPause, while they are in vain.
	copyAgain    = 2 * time.Second
	maxCopyPause = 10 * time.Minute
	// A definition does not show that an image was replaced, or that the VM ran while there was no master. So a master
	// reads it again, first after firstRefresh and then every refreshEvery.
	firstRefresh = 5 * time.Minute
	refreshEvery = time.Hour
	// copiesPerHost and copiesTotal bound the concurrent requests (P8).
	copiesPerHost = 2
	copiesTotal   = 16
	// restartsFirstFor is how long a suspected host or the restart of a VM puts off all copies but those of
	// changed definitions.
	restartsFirstFor = 30 * time.Second
	// compareEvery is the least time between two comparisons of all definitions with the ledger. In a failover, the
	// steps follow each other much faster.
	compareEvery = 250 * time.Millisecond
)

// recorder keeps the ledger's copies of the persistent VMs that are neither protected nor tracked.
type recorder struct {
	*stepContext

	progress map[haven.VMID]*recordProgress

	// These are the results of the latest comparison.
	comparedAt time.Time
	sources    map[haven.VMID]listing
	// changed and routine are the VMs whose copies are due and have not begun, sorted.
	changed, routine []haven.VMID
}

// recordProgress is what this master remembers about the copies of one VM.
type recordProgress struct {
	// listedOn is the host whose definition counted last, at listedAt.
	listedOn haven.HostID
	listedAt time.Time
	// tried is the report of triedOn that caused the latest copy, and tries counts the copies that it has caused.
	tried     haven.VMInfo
	triedOn   haven.HostID
	tries     int
	notBefore time.Time
	refreshAt time.Time
	// tooLargeSHA is the digest of a definition that the ledger cannot keep.
	tooLargeSHA string
	// missingSince is zero unless the VM's user seems to have undefined it.
	missingSince time.Time
}

// listing is a host's report of a VM.
type listing struct {
	host haven.HostID
	info *haven.VMInfo // nil in the zero value
}

func (rc *recorder) step(s *ledger.State) {
	if s.Level < ledger.RecordedLevel {
		return
	}
	if rc.now.Sub(rc.comparedAt) >= compareEvery {
		rc.compare(s)
	}
	rc.changed = rc.beginCopies(rc.changed)
	if len(rc.routine) > 0 && !rc.failoverUnderWay(s) {
		rc.routine = rc.beginCopies(rc.routine)
	}
}

// compare finds the records to drop and the copies that are due.
func (rc *recorder) compare(s *ledger.State) {
	rc.comparedAt = rc.now
	rc.findSources(s)
	maps.DeleteFunc(rc.progress, func(id haven.VMID, p *recordProgress) bool {
		return rc.now.Sub(p.listedAt) > time.Minute && s.Recorded[id] == nil
	})
	rc.dropUndefined(s)
	rc.findDueCopies(s)
}

func (rc *recorder) progressOf(id haven.VMID) *recordProgress {
	p := rc.progress[id]
	if p == nil {
		p = &recordProgress{listedAt: rc.now, refreshAt: rc.now.Add(firstRefresh)}
		rc.progress[id] = p
	}
	return p
}

// findSources finds, for each VM that is to be recorded, the report of the host whose definition counts.
func (rc *recorder) findSources(s *ledger.State) {
	clear(rc.sources)
	for _, host := range rc.hostIDs {
		if s.Hosts[host].ConfirmedOff() {
			continue
		}
		vms := rc.currentInventory(host).VMs
		for i := range vms {
			info := &vms[i]
			if s.VMs[info.ID] != nil || !info.Persistent || info.Manager != "" {
				continue
			}
			candidate := listing{host, info}
			if rc.rank(s, candidate) > rc.rank(s, rc.sources[info.ID]) {
				rc.sources[info.ID] = candidate
			}
		}
	}
}

// sourceRank orders the definitions of a VM that several hosts have. The highest is recorded.
type sourceRank int

const (
	rankUnusable sourceRank = iota
	rankOnLeavingOwner
	rankOnOtherHost
	rankOnOwner
	rankActiveOnOtherHost
	rankActiveOnOwner
)

func (rc *recorder) rank(s *ledger.State, l listing) sourceRank {
	if l.info == nil {
		return rankUnusable
	}
	vm := s.Recorded[l.info.ID]
	onOwner := vm != nil && vm.Owner == l.host
	active := canWrite(*l.info)
	switch {
	case active && onOwner:
		return rankActiveOnOwner
	case active:
		return rankActiveOnOtherHost
	case onOwner && s.Hosts[l.host].Removal != nil:
		return rankOnLeavingOwner
	case onOwner:
		return rankOnOwner
	case vm == nil || rc.mayReplace(s, vm, l):
		return rankOnOtherHost
	}
	return rankUnusable
}

// mayReplace reports whether the definition of an inactive VM on another host may replace a record, which may be newer.
func (rc *recorder) mayReplace(s *ledger.State, vm *ledger.VM, l listing) bool {
	switch {
	case slices.Contains(vm.LeftoverDefinitionHosts, l.host), s.Hosts[l.host].Removal != nil:
		return false
	case s.OwnerLost(vm): // Nothing may be lost with the record.
		return vm.IsStopped() && l.info.DefinitionSHA == vm.Definition.SHA && len(vm.Firmware.Data) == 0
	case s.Hosts[vm.Owner].Removal != nil:
		return vm.IsStopped()
	}
	return rc.undefinedOnOwner(s, vm)
}

// undefinedOnOwner reports whether a recorded VM has stopped being a persistent VM of its host. A host with a new data
// directory has probably lost its system disk instead, and the ledger then has the last copy.
func (rc *recorder) undefinedOnOwner(s *ledger.State, vm *ledger.VM) bool {
	inv := rc.currentInventory(vm.Owner)
	if !inv.Complete {
		return false
	}
	info, _ := inv.Find(vm.ID)
	return info.Manager != "" || (!info.Persistent && !s.OwnerLost(vm))
}

// dropUndefined forgets the recorded VMs that their users have undefined.
func (rc *recorder) dropUndefined(s *ledger.State) {
	var gone []haven.VMID
	for id, vm := range s.Recorded {
		p := rc.progressOf(id)
		switch {
		case rc.sources[id].host != "" || !rc.undefinedOnOwner(s, vm):
			p.missingSince = time.Time{}
		case p.missingSince.IsZero():
			p.missingSince = rc.now
		case rc.now.Sub(p.missingSince) >= dropAfter:
			gone = append(gone, id)
		}
	}
	slices.Sort(gone)
	for _, id := range gone {
		rc.drop(s.Recorded[id])
	}
}

func (rc *recorder) drop(vm *ledger.VM) {
	rc.propose(ledger.DropRecordedVM{VM: vm.ID, Host: vm.Owner, DefinitionSHA: vm.Definition.SHA})
}

// findDueCopies finds the definitions that have changed, and the routine copies: new definitions and refreshes.
func (rc *recorder) findDueCopies(s *ledger.State) {
	rc.changed, rc.routine = nil, nil
	for id, l := range rc.sources {
		p, vm := rc.progressOf(id), s.Recorded[id]
		p.noteListing(l, rc.now)
		outdated := vm == nil || differsFromRecord(s, vm, l) || !vm.Facts.Needs.Listed || factsOutdated(vm)
		if !outdated || l.host != p.triedOn || *l.info != p.tried {
			p.endBackOff(rc.now)
		}
		switch {
		case l.info.DefinitionSHA == "", l.info.DefinitionSHA == p.tooLargeSHA, rc.now.Before(p.notBefore):
		case l.info.State == haven.VMUnknown:
		case vm == nil && WhyUnprotected(s, rc.cfg.ProtectAll, *l.info) == UnprotectedUnread: // It is about to be protected.
		case vm != nil && outdated:
			rc.changed = append(rc.changed, id)
		case outdated || !rc.now.Before(p.refreshAt):
			rc.routine = append(rc.routine, id)
		}
	}
	slices.Sort(rc.changed)
	slices.Sort(rc.routine)
}

// noteListing delays the copy from a host that is new to a VM. A stopped VM that Haven moves is defined on its target
// before the ledger records the move.
func (p *recordProgress) noteListing(l listing, now time.Time) {
	if l.host != p.listedOn || now.Sub(p.listedAt) > dropAfter {
		p.notBefore = later(p.notBefore, now.Add(recordAfter))
	}
	p.listedOn, p.listedAt = l.host, now
}

// endBackOff allows the next copy after the usual pause.
func (p *recordProgress) endBackOff(now time.Time) {
	if p.tries > 1 {
		p.notBefore = now.Add(copyAgain)
	}
	p.tries = 0
}

// beginCopies starts as many copies as the limits allow, and returns the others. A host first answers for its
// protected VMs.
func (rc *recorder) beginCopies(due []haven.VMID) (waiting []haven.VMID) {
	if len(due) == 0 {
		return nil
	}
	fetching, _ := rc.countInFlight(fetchKeyPrefix)
	copying, total := rc.countInFlight(copyKeyPrefix)
	waiting = due[:0]
	for _, id := range due {
		l := rc.sources[id]
		hasSlot := total < copiesTotal && copying[l.host] < copiesPerHost && fetching[l.host] < fetchesPerHost
		if !hasSlot {
			waiting = append(waiting, id)
			continue
		}
		if !rc.begin(CopyDefinition{Host: l.host, VM: id}) { // The next comparison shows whether another copy is needed.
			continue
		}
		copying[l.host]++
		total++
		p := rc.progress[id]
		p.notBefore = rc.now.Add(min(maxCopyPause, copyAgain<<min(p.tries, 10)))
		p.refreshAt = rc.now.Add(refreshEvery)
		p.tried, p.triedOn = *l.info, l.host
		p.tries++
	}
	return waiting
}

// countInFlight counts the requests in flight whose keys have a prefix that a host follows, by host and in total.
func (sc *stepContext) countInFlight(prefix string) (count map[haven.HostID]int, total int) {
	count = map[haven.HostID]int{}
	for key := range sc.inFlight {
		if rest, ok := strings.CutPrefix(key, prefix); ok {
			host, _, _ := strings.Cut(rest, "/")
			count[haven.HostID(host)]++
			total++
		}
	}
	return count, total
}

// failoverUnderWay reports whether a host has lately become suspect, or a VM has lately begun to wait for its start.
func (sc *stepContext) failoverUnderWay(s *ledger.State) bool {
	latelySuspect := func(id haven.HostID) bool {
		suspectedFor := sc.in.Hosts[id].SuspectedFor
		return suspectedFor > 0 && suspectedFor < restartsFirstFor && !s.Hosts[id].ConfirmedOff()
	}
	latelyQueued := func(id haven.VMID) bool {
		vm := s.VMs[id]
		return vm.Phase != ledger.PhaseOwned && sc.now.Sub(vm.QueuedAt).Abs() < restartsFirstFor
	}
	return slices.ContainsFunc(sc.hostIDs, latelySuspect) || slices.ContainsFunc(sc.vmIDs, latelyQueued)
}

// differsFromRecord reports whether a host's report shows something that a VM's record lacks.
func differsFromRecord(s *ledger.State, vm *ledger.VM, l listing) bool {
	h, active := s.Hosts[l.host], l.info.State.Present()
	switch {
	case vm.Owner != h.ID, vm.OwnerState != h.State:
		return true
	case vm.Definition.SHA != l.info.DefinitionSHA, vm.Autostart != l.info.Autostart, vm.Runs() != active:
		return true
	case active && vm.OwnerBoot != h.Boot: // Only heartbeats of the recorded boot are compared with the record.
		return true
	}
	return sourceChanged(s, vm, *l.info)
}

// copyDone records a definition, unless the ledger has all that it shows.
func (rc *recorder) copyDone(s *ledger.State, act CopyDefinition, d Done) {
	vm := s.Recorded[act.VM]
	if errors.Is(d.Err, ledger.ErrTooLarge) {
		rc.progressOf(act.VM).tooLargeSHA = d.Info.DefinitionSHA
		if vm != nil { // It would start from an outdated definition (P10).
			rc.drop(vm)
		}
		return
	}
	switch {
	case d.Err != nil, s.VMs[act.VM] != nil, !s.IsLiveBoot(act.Host, d.Boot):
		return
	case !d.Info.Persistent, d.Info.Manager != "":
		return
	case d.Info.DefinitionSHA != d.Definition.SHA: // The name and size belong to another version of the definition.
		return
	}
	d.Facts = FactsOfCopy(vm, d)
	if vm != nil {
		d.Facts.Needs = needsToRecord(vm, act.Host, d)
		sameFacts := d.Facts.Version == vm.Facts.Version && reflect.DeepEqual(d.Facts.Needs, vm.Facts.Needs)
		if sameFacts && !differsFromRecord(s, vm, listing{act.Host, &d.Info}) {
			return
		}
	}
	rc.propose(ledger.RecordVM{
		VM: act.VM, Name: d.Info.Name, Host: act.Host, Boot: d.Boot, MemoryMiB: d.Info.MemoryMiB, VCPUs: d.Info.VCPUs,
		Definition: d.Definition, Facts: d.Facts, Autostart: d.Info.Autostart, Stopped: !d.Info.State.Present(), At: rc.now,
	})
}

// FactsOfCopy returns the facts of a CopyDefinition. A VM that has never run has no firmware state to take along: any
// host creates the same at its first start. vm is its record, or nil.
func FactsOfCopy(vm *ledger.VM, d Done) haven.VMFacts {
	hasCopy := vm != nil && len(vm.Firmware.Data) > 0
	if d.FirmwareBlank && !hasCopy {
		d.Facts.Needs.FirmwareState = false
		d.Facts.Obstacles = slices.DeleteFunc(slices.Clone(d.Facts.Obstacles), haven.Obstacle.Travels)
	}
	return d.Facts
}

// needsToRecord returns the needs in a copy, with what the record knows and the host could not find out this time.
func needsToRecord(vm *ledger.VM, host haven.HostID, d Done) haven.VMNeeds {
	unchanged := vm.Owner == host && vm.Definition.SHA == d.Definition.SHA
	if unchanged && !d.Facts.Needs.Listed && vm.Facts.Needs.Listed {
		known := vm.Facts.Needs
		known.FirmwareState = d.Facts.Needs.FirmwareState
		return known
	}
	d.Facts.Needs = withKnownIdentities(vm.Facts.Needs, d.Facts.Needs, d.MissingDisks)
	d.Facts.Needs.Backing = withKnownBacking(vm, d)
	return d.Facts.Needs
}

// recordedWhere returns the recorded VMs that match, sorted.
func recordedWhere(s *ledger.State, match func(*ledger.VM) bool) (vms []*ledger.VM) {
	for _, vm := range s.Recorded {
		if match(vm) {
			vms = append(vms, vm)
		}
	}
	slices.SortFunc(vms, func(a, b *ledger.VM) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return vms
}
