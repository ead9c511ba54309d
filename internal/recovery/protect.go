package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// protector decides which VMs the ledger protects or tracks, and keeps their definitions there up to date.
type protector struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	migrations  *migrator

	lastFetch map[string]time.Time // by the action's key and the definition's digest
	problems  map[haven.VMID]ProtectProblem
	// nextFetchHost is the first host that was skipped because too many fetches were in flight.
	nextFetchHost haven.HostID
	// managers caches the cloud manager of each freed VM's definition, by digest.
	managers map[string]haven.Manager
	devices  map[haven.VMID]deviceListing

	idleSince    map[haven.VMID]time.Time // for each tracked VM (see stepTracked), since when its record has not been needed
	nextReminder map[haven.VMID]time.Time // when to report that such a VM's autostart is still off
	stranded     map[haven.VMID]strandedVM
}

func newProtector(sc *stepContext, inventories *inventoryCache, locations *vmLocator, migrations *migrator) *protector {
	return &protector{
		stepContext: sc,
		inventories: inventories,
		locations:   locations,
		migrations:  migrations,
		lastFetch:   map[string]time.Time{},
		problems:    map[haven.VMID]ProtectProblem{},
		devices:     map[haven.VMID]deviceListing{},
		stranded:    map[haven.VMID]strandedVM{},
	}
}

// Unprotected is a code for the reason why a VM is not protected.
type Unprotected string

// The reasons why a VM is not protected, in order of precedence.
const (
	UnprotectedManaged   Unprotected = "managed"       // a cloud manager owns it
	UnprotectedTransient Unprotected = "transient"     // it has no persistent definition, and has not opted in
	UnprotectedOperator  Unprotected = "opted-out"     // an operator has opted it out
	UnprotectedNobody    Unprotected = "not-chosen"    // restart.protect is opt-in, and the VM has not opted in
	UnprotectedStopped   Unprotected = "not-running"   // it is not running
	UnprotectedUnread    Unprotected = "not-in-ledger" // its definition and policy are not committed yet
)

// whyNotSelected returns why a VM is not selected for protection, or "" if it is. An operator's override takes precedence
// over restart.protect. With opt-in, a policy in the VM's definition selects it.
func whyNotSelected(s *ledger.State, protectAll bool, id haven.VMID, hasPolicy bool) Unprotected {
	w := s.Overrides[id]
	switch {
	case s.OptedOut(id):
		return UnprotectedOperator
	case protectAll, hasPolicy:
		return ""
	case w != nil && w.Protect != nil: // An operator has opted it in.
		return ""
	}
	return UnprotectedNobody
}

// WhyUnprotected returns why a VM that a host reports, and that is not in the ledger, is not protected.
func WhyUnprotected(s *ledger.State, protectAll bool, info haven.VMInfo) Unprotected {
	if info.Manager != "" {
		return UnprotectedManaged
	}
	if !info.Persistent && !s.OptedIn(info.ID) && !info.HasPolicy {
		return UnprotectedTransient
	}
	if why := whyNotSelected(s, protectAll, info.ID, info.HasPolicy); why != "" {
		return why
	}
	if info.State != haven.VMRunning {
		return UnprotectedStopped
	}
	return UnprotectedUnread
}

// step removes VMs that are no longer to be protected from the ledger, and fetches the definitions of new
// and changed VMs. A report only triggers the fetch; the fetched definition decides what is recorded.
func (pr *protector) step(s *ledger.State) {
	for _, id := range pr.vmIDs {
		pr.unprotect(s, s.VMs[id])
	}
	pr.reportProblems(s)
	fetching, total := pr.countInFlight(fetchKeyPrefix)
	next, _ := slices.BinarySearch(pr.hostIDs, pr.nextFetchHost)
	for _, host := range slices.Concat(pr.hostIDs[next:], pr.hostIDs[:next]) {
		if total == fetchesTotal {
			pr.nextFetchHost = host
			return
		}
		for _, info := range pr.currentInventory(host).VMs {
			pr.noteUnreadable(s, host, info)
			hasSlot := total < fetchesTotal && fetching[host] < fetchesPerHost
			if hasSlot && pr.wantsFetch(s, host, info) && pr.fetch(s, host, info) {
				fetching[host]++
				total++
			}
		}
	}
}

// wantsFetch reports whether a host's report of a VM calls for fetching the VM's definition from that host.
func (pr *protector) wantsFetch(s *ledger.State, host haven.HostID, info haven.VMInfo) bool {
	if info.DefinitionSHA == "" || info.Manager != "" {
		return false
	}
	vm := s.VMs[info.ID]
	if vm == nil {
		yes, _ := pr.shouldRecord(s, host, info)
		return yes
	}
	switch {
	case vm.Phase != ledger.PhaseOwned || vm.Owner != host: // Only the owner's definition is recorded.
		return false
	case !info.Persistent && vm.InAnyMigration(): // The migration may have made the VM transient on this host.
		return false
	case vm.Revision.Arrived && !canWrite(info): // The VM has run on another host since, so this copy is older.
		return false
	case lostLiveChanges(vm, info):
		return false
	case vm.Definition.SHA != info.DefinitionSHA, sourceChanged(s, vm, info): // The definition has changed.
		return true
	case factsOutdated(vm):
		return true
	case s.CanProtectAgain(vm) && info.State == haven.VMRunning: // A VM from a restored ledger is found running.
		return true
	case pr.selectedForProtection(s, vm, info):
		return true
	case !mayListNeeds(vm, info): // The remaining reasons ask only for a new list of needs.
		return false
	case needsOutdated(vm), pr.someHostLacksNeeds(vm), pr.devicesChanged(vm), lacksFirmwarePlaces(s, vm):
		return true
	default: // An older version may have left these out of the list.
		return networksUnread(vm) || lacksWrites(vm, pr.currentInventory(host))
	}
}

// lostLiveChanges reports whether the definition that a host has for an inactive VM is worse than the ledger's,
// and must not replace it. That is so if the VM should be running: when it ended, libvirt dropped its live-only
// changes, such as a switch to a new disk, which the restart needs. It is also so for a stopped VM whose
// persistent definition lists disks that the VM had stopped using, for example after a replacement with --live.
func lostLiveChanges(vm *ledger.VM, info haven.VMInfo) bool {
	abandoned := vm.HasAbandoned(info) && !vm.Unprotected
	return (vm.Desired == ledger.DesiredRunning || abandoned) && !info.State.Present()
}

// ownershipKnownAfter is how long a newly registered agent needs to learn which VMs it owns. Protection must not
// end sooner, because the agent restores libvirt's autostart only for VMs that it knows it owns.
const ownershipKnownAfter = 2 * time.Second

// unprotect removes a VM that is no longer to be protected from the ledger. It waits until a host reports the same
// definition as the ledger's, because the ledger may have the only copy. Meanwhile, Haven does not start a VM that
// an operator has opted out.
func (pr *protector) unprotect(s *ledger.State, vm *ledger.VM) {
	why := whyNotSelected(s, pr.cfg.ProtectAll, vm.ID, vm.Facts.HasPolicy || factsOutdated(vm))
	if why == "" || vm.Unprotected || vm.StartRequested || changingHost(vm) {
		return
	}
	for _, host := range pr.hostIDs {
		if !pr.allowsUnprotect(vm, host, why) {
			continue
		}
		if left := ownershipKnownAfter - pr.now.Sub(s.Hosts[host].RegisteredAt); left > 0 && left <= ownershipKnownAfter {
			pr.wake(left)
			return
		}
		info, _ := pr.currentInventory(host).Find(vm.ID)
		// A VM that may run outside the cluster must not become one that an operator can start (P1).
		record := info.Persistent && info.DefinitionSHA == vm.Definition.SHA && !vm.MayRunUnseen()
		pr.propose(ledger.UnprotectVM{VM: vm.ID, Epoch: vm.Epoch, Host: host, Boot: s.Hosts[host].Boot, Record: record})
		text := vm.Name + " is no longer protected: restart.protect is opt-in, and the VM has not opted in"
		if why == UnprotectedOperator {
			text = vm.Name + " is no longer protected, at the request of " + s.Overrides[vm.ID].By
		}
		pr.notice(Notice{Kind: "vm-unprotected", Host: host, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch), Text: text})
		return
	}
}

// changingHost reports whether a start order or a migration of a VM is unfinished. The VM's record must stay until
// the outcome is known.
func changingHost(vm *ledger.VM) bool {
	return vm.Phase == ledger.PhaseOrdered || vm.MigrationUnresolved()
}

// allowsUnprotect reports whether a host's report allows a VM's record to be removed, for the reason why.
func (pr *protector) allowsUnprotect(vm *ledger.VM, host haven.HostID, why Unprotected) bool {
	view := pr.in.Hosts[host]
	info, listed := view.CurrentInventory().Find(vm.ID)
	sameDefinition := listed && info.DefinitionSHA == vm.Definition.SHA
	switch {
	case !view.Connected:
		return false
	case vm.Phase == ledger.PhaseOwned && host != vm.Owner: // While a VM has an owner, only that host counts.
		return false
	case sameDefinition && info.Persistent: // The host keeps the definition.
		return true
	case sameDefinition && host == vm.Owner && info.State.Present():
		// The VM is transient, and active on its owner. Without Haven, it has no stored definition either.
		return true
	case why != UnprotectedOperator: // Only an operator may drop the last copy of a definition.
		return false
	case vm.MayRunUnseen() && vm.Phase == ledger.PhaseFreed: // The VM is known only from a restored ledger.
		return true
	default: // Its user may have stopped and undefined it.
		return vm.Desired == ledger.DesiredStopped && !pr.listedAnywhere(vm)
	}
}

// listedAnywhere reports whether any host's last report lists a VM.
func (pr *protector) listedAnywhere(vm *ledger.VM) bool {
	return slices.ContainsFunc(pr.hostIDs, func(id haven.HostID) bool {
		_, listed := pr.lastInventory(id).Find(vm.ID)
		return listed
	})
}

// factsOutdated reports whether a VM's facts were extracted by an older version, which read less of the definition.
func factsOutdated(vm *ledger.VM) bool { return vm.Facts.Version < haven.FactsVersion }

const (
	// fetchesPerHost and fetchesTotal bound the concurrent requests for definitions, so that a master that finds
	// thousands of new VMs stays responsive (P8).
	fetchesPerHost = 4
	fetchesTotal   = 256
	// fetchAgain is the delay before a failed fetch is repeated. readAgain applies to a definition that the ledger
	// already has, because an agent of the former version may return the same incomplete facts.
	fetchAgain = 5 * time.Second
	readAgain  = 50 * time.Second
)

// fetch requests a definition, and reports whether it did.
func (pr *protector) fetch(s *ledger.State, host haven.HostID, info haven.VMInfo) bool {
	if pr.isTooLarge(info) {
		return false
	}
	act, again := FetchDefinition{Host: host, VM: info.ID}, fetchAgain
	vm := s.VMs[info.ID]
	if vm != nil && vm.Definition.SHA == info.DefinitionSHA && !pr.awaitsProtection(s, vm, info) {
		again = readAgain
	}
	tried := act.Key() + info.DefinitionSHA
	if vm != nil && needsOutdated(vm) {
		tried, again = fmt.Sprintf("%s/%d", tried, vm.Epoch), min(again, relistNeedsAfter)
	}
	if vm != nil && sourceChanged(s, vm, info) {
		// A backup tool can take a VM back to the same disks within seconds.
		tried, again = fmt.Sprintf("%s/%s/%d/%d", tried, info.SourceSHA, vm.Epoch, vm.Revision.Seen.Uptime), fetchAgain
	}
	if vm != nil && pr.devicesChanged(vm) {
		tried += "/" + pr.in.Hosts[host].Capabilities.BlockDevicesSHA
	}
	if at, ok := pr.lastFetch[tried]; ok && pr.now.Sub(at) < again {
		return false
	}
	if !pr.begin(act) {
		return false
	}
	pr.lastFetch[tried] = pr.now
	pr.noteDevicesRequested(s, host, info.ID)
	return true
}

// awaitsProtection reports whether a VM in the ledger becomes protected once its definition is fetched: it comes
// from a restored ledger, or it is tracked and has been selected.
func (pr *protector) awaitsProtection(s *ledger.State, vm *ledger.VM, info haven.VMInfo) bool {
	return s.CanProtectAgain(vm) || pr.selectedForProtection(s, vm, info)
}

// fetchDone handles a fetched definition. A VM is protected only once the ledger has it.
func (pr *protector) fetchDone(s *ledger.State, act FetchDefinition, d Done) {
	if d.Err != nil {
		pr.noteFailure(act.Host, act.VM, d)
	}
	if d.Err != nil || d.Definition.SHA == "" {
		return
	}
	if vm := s.VMs[act.VM]; vm != nil {
		d.Facts.Needs = withKnownIdentities(vm.Facts.Needs, d.Facts.Needs, d.MissingDisks)
		d.Facts.Needs.Backing = withKnownBacking(vm, d)
		pr.confirmDevices(vm, d.Facts.Needs)
	}
	enters, trackOnly := pr.shouldRecord(s, act.Host, d.Info)
	switch vm := s.VMs[act.VM]; {
	case d.Info.DefinitionSHA != d.Definition.SHA:
		return // The name and size belong to another version of the definition.
	case vm == nil && !enters, vm != nil && lostLiveChanges(vm, d.Info):
		return
	case vm != nil && !pr.changesRecord(s, vm, d):
		return
	case vm != nil:
		trackOnly = trackOnly && vm.Unprotected
	}
	if !leftWhileRunning(s.VMs[act.VM], d.Facts.Source) {
		d.Facts.Source.AbandonedSum = 0
	}
	pr.protectVM(s, act.Record(d, trackOnly))
}

// changesRecord reports whether a fetched definition brings anything that the ledger's record of the VM lacks.
func (pr *protector) changesRecord(s *ledger.State, vm *ledger.VM, d Done) bool {
	switch {
	case vm.Definition.SHA != d.Definition.SHA:
		return true
	case vm.Facts.Version < d.Facts.Version: // A newer version has read more of the same definition.
		return true
	case shouldRecordNeeds(vm, d), shouldRecordSource(s, vm, d):
		return true
	}
	return pr.awaitsProtection(s, vm, d.Info)
}

// Record returns the command that stores a fetched VM in the ledger.
func (a FetchDefinition) Record(d Done, trackOnly bool) ledger.ProtectVM {
	return ledger.ProtectVM{
		VM: a.VM, Name: d.Info.Name, Host: a.Host, Boot: d.Boot, Unprotected: trackOnly,
		MemoryMiB: d.Info.MemoryMiB, VCPUs: d.Info.VCPUs, Definition: d.Definition, Facts: d.Facts,
	}
}

// someHostLacksNeeds reports whether some host does not meet a VM's needs. The list of needs is then fetched again
// periodically, because the operator may fix the problem on the VM's own host, which changes the list.
func (pr *protector) someHostLacksNeeds(vm *ledger.VM) bool {
	return len(unmetBy(vm, pr.hostsWithFaults, pr.in)) > 0
}

func (pr *protector) pruneFetches() {
	maps.DeleteFunc(pr.lastFetch, func(_ string, at time.Time) bool { return pr.now.Sub(at) > time.Minute })
}
