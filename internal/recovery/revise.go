package recovery

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// Revise asks a host for a newer definition of a VM that waits for a start. It sets the same fields of Done as a
// FetchDefinition. If the definition is still outdated, Done.Detail names the file in which the host has saved it
// for an operator to correct.
type Revise struct {
	Host  haven.HostID
	VM    haven.VMID
	Epoch haven.Epoch
	// SHA is the digest of the ledger's definition. OwnSHA is the digest of the host's own persistent definition, if
	// that has changed since the ledger's was recorded.
	SHA, OwnSHA string
	// From is the host whose definition an operator has asked to use, if any. Want is the checksum of the disks that
	// the VM was last seen with, if the ledger's definition has other disks. DropMissing is set if an operator has
	// accepted changed disks; see peer.ReviseRequest.
	From        haven.HostID
	Want        haven.DiskSum
	DropMissing bool
}

// Key allows one request per VM at a time.
func (a Revise) Key() string { return "revise/" + string(a.VM) }

// HostBoot is one boot of one host.
type HostBoot struct {
	Host haven.HostID
	Boot haven.BootID
}

// reviser keeps VMs from starting with an outdated definition (P10). It records disk changes that only
// heartbeats show, gets the newer definition of a waiting VM, and holds the VM if there is none.
type reviser struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator

	results  map[haven.VMID]revisionResult
	changing map[haven.VMID]bool // VMs whose record the current step changes
	running  int                 // requests in flight
}

// revisionResult is the outcome of the latest request about a VM.
type revisionResult struct {
	asked Revise
	at    time.Time
	err   error
	saved string
	tries int
}

const (
	// reviseAgain is the pause before a request is repeated, and reviseRetry that after an error.
	reviseAgain = 15 * time.Second
	reviseRetry = time.Second
	// revisePatience is how many requests may fail before the VM's hold says so.
	revisePatience  = 3
	revisionsAtOnce = 8
)

func newReviser(sc *stepContext, inventories *inventoryCache, locations *vmLocator) *reviser {
	return &reviser{
		stepContext: sc, inventories: inventories, locations: locations,
		results: map[haven.VMID]revisionResult{}, changing: map[haven.VMID]bool{},
	}
}

// step records changes of disks, and requests newer definitions of freed VMs. It runs before the restarts. It also
// covers VMs that are held for another reason, because a newer definition may end that hold.
func (rv *reviser) step(s *ledger.State) {
	for _, id := range rv.vmIDs {
		vm := s.VMs[id]
		if vm.Unprotected && s.Level < ledger.RecordedLevel {
			continue
		}
		disksKnown := vm.Facts.Source.DiskSum != 0
		if disksKnown {
			rv.noteDisks(s, vm)
			rv.noteFirmware(s, vm)
			rv.noteArrival(s, vm)
		}
		mayBeRevised := disksKnown || vm.Revision.From != ""
		mayStart := vm.Phase == ledger.PhaseFreed && (!vm.Unprotected || vm.StartRequested)
		if mayBeRevised && mayStart && !rv.changing[id] {
			rv.request(s, vm)
		}
	}
	// The recorder reads the changes on a host that reports.
	unreported := func(vm *ledger.VM) bool { return vm.Facts.Source.DiskSum != 0 && !rv.in.Hosts[vm.Owner].Connected }
	for _, vm := range recordedWhere(s, unreported) {
		rv.noteDisks(s, vm)
		rv.noteFirmware(s, vm)
	}
}

// noteDisks records a change of a VM's disks that a heartbeat shows. The ledger must keep that fact, because the
// host overwrites the heartbeat in its next boot.
func (rv *reviser) noteDisks(s *ledger.State, vm *ledger.VM) {
	for _, on := range [...]HostBoot{{vm.Owner, vm.OwnerBoot}, {vm.Revision.Seen.Host, vm.Revision.Seen.Boot}} {
		if seen := rv.seenDisks(s, vm, on); vm.DisksChanged(seen) || vm.CopyingChanged(seen) {
			rv.change(vm, ledger.NoteDisks{VM: vm.ID, Seen: seen})
			return
		}
	}
}

// seenDisks returns what the newest checksums of a boot say about a VM's disks.
func (rv *reviser) seenDisks(s *ledger.State, vm *ledger.VM, on HostBoot) ledger.SeenDisks {
	sums := rv.in.DiskSums[on]
	return ledger.SeenDisks{
		Host: on.Host, Boot: on.Boot, Uptime: sums.Uptime, Sum: sums.VMs[vm.ID],
		Copying: s.Level >= ledger.EvidenceLevel && slices.Contains(sums.Copying, vm.ID),
	}
}

// noteFirmware marks the copy of a VM's firmware state as outdated if a heartbeat shows a newer state. The VM then
// starts only on the host of that heartbeat, until that host has sent a new copy.
func (rv *reviser) noteFirmware(s *ledger.State, vm *ledger.VM) {
	if host, changed := unreportedFirmware(s, &rv.in, vm); changed {
		outdated := ledger.FirmwareCopy{Problem: fmt.Sprintf("the guest changed them while %s could not report", host)}
		save := ledger.SaveFirmware{VM: vm.ID, Host: vm.LastHost, Replaces: vm.Firmware.Digest, Copy: outdated}
		if host != vm.LastHost {
			save.RanOn = host
		}
		rv.change(vm, save)
	}
}

// unreportedFirmware returns the host whose heartbeats show newer firmware state of a VM than the ledger's copy.
func unreportedFirmware(s *ledger.State, in *Input, vm *ledger.VM) (haven.HostID, bool) {
	runsIn := []HostBoot{{vm.Revision.Seen.Host, vm.Revision.Seen.Boot}}
	if vm.Phase == ledger.PhaseOrdered && !in.Hosts[vm.Owner].Connected { // It may have started without a report.
		runsIn = append(runsIn, HostBoot{vm.Owner, vm.OwnerBoot})
	}
	for _, on := range runsIn {
		moved := on.Host != vm.LastHost
		if moved && in.Hosts[on.Host].Connected && in.Hosts[vm.LastHost].Connected { // The move is about to be recorded.
			continue
		}
		sums := in.DiskSums[on].Firmware
		if moved && sums.VMs[vm.ID] != 0 && awaitsFirmwareCopy(s, vm) { // The previous host must not be the one to send it.
			return on.Host, true
		}
		if s.FirmwareChanged(vm, on.Host, haven.FirmwareReading{Boot: on.Boot, Uptime: sums.Uptime, Sum: sums.VMs[vm.ID]}) {
			return on.Host, true
		}
	}
	return "", false
}

// awaitsFirmwareCopy reports whether the ledger lacks a current copy of a VM's firmware state, and can record which
// host has it.
func awaitsFirmwareCopy(s *ledger.State, vm *ledger.VM) bool {
	lacks := vm.Facts.Needs.FirmwareState && !vm.Firmware.Current() && !vm.RestoresFirmware()
	return lacks && s.Level >= ledger.EvidenceLevel
}

// noteArrival records with which disks a VM runs on the target of a migration, while that host cannot become its
// owner. From then on noteDisks follows the VM there.
func (rv *reviser) noteArrival(s *ledger.State, vm *ledger.VM) {
	host := rv.locations.migratedTo(vm)
	if host == "" || vm.Phase == ledger.PhaseOrdered {
		return
	}
	boot := s.Hosts[host].Boot
	seen := rv.seenDisks(s, vm, HostBoot{host, boot})
	aboutToMove := rv.in.Hosts[vm.Owner].Connected && vm.Hold.Reason == ""
	switch {
	case seen.Sum == 0, !s.IsLiveBoot(host, boot):
	case boot == vm.OwnerBoot, boot == vm.Revision.Seen.Boot: // The ledger has it there already.
	case aboutToMove && seen.Sum == vm.Revision.Seen.Sum: // An ordinary migration needs no entry.
	default:
		rv.change(vm, ledger.NoteArrival{VM: vm.ID, Epoch: vm.Epoch, Seen: seen})
	}
}

func (rv *reviser) change(vm *ledger.VM, c ledger.Command) {
	rv.propose(c)
	rv.changing[vm.ID] = true
	rv.wake(time.Millisecond)
}

// buildRequest returns the request for a waiting VM, without a host, and whether the start waits for its result.
func (rv *reviser) buildRequest(vm *ledger.VM) (q Revise, awaited bool) {
	r := &vm.Revision
	q = Revise{VM: vm.ID, Epoch: vm.Epoch, SHA: vm.Definition.SHA, From: r.From, DropMissing: vm.ChangedDisksAccepted}
	if r.Outdated && !r.OldAccepted {
		q.Want = r.Seen.Sum
	}
	if sha := rv.storedSHA(vm, cmp.Or(r.From, r.Host)); sha != vm.Facts.Source.StoredSHA {
		q.OwnSHA = sha
	}
	operatorAsked := q.From != "" || q.DropMissing
	newerExists := q.Want != 0 || q.OwnSHA != ""
	return q, operatorAsked || newerExists
}

// storedSHA returns the digest of a host's persistent definition of a VM that does not run there, or "".
func (rv *reviser) storedSHA(vm *ledger.VM, host haven.HostID) string {
	view := rv.in.Hosts[host]
	if !view.Connected {
		return ""
	}
	inv := view.CurrentInventory()
	// Prefer the fresh inventory that was queried for this VM's start, because a periodic report may have been
	// delayed.
	if a := rv.inventories.replies[host]; a.queriedAt.After(rv.inventories.phaseSince(vm.ID)) && rv.now.Sub(a.queriedAt) <= rv.cfg.AbsenceAge {
		inv = a.inv
	}
	if info, _ := inv.Find(vm.ID); info.Persistent && !info.State.Present() {
		return info.DefinitionSHA
	}
	return ""
}

// request asks a host for a newer definition if there may be one. It also asks if no host accepts the VM, because
// the ledger may list a backing file that the VM no longer uses.
func (rv *reviser) request(s *ledger.State, vm *ledger.VM) {
	q, awaited := rv.buildRequest(vm)
	refused := len(vm.Facts.Needs.Host) > 0 && (vm.Freed.By == ledger.FreedByRefusal || vm.Hold.Reason == haven.HoldNoHost)
	wanted := awaited || refused
	if !wanted || rv.running >= revisionsAtOnce {
		return
	}
	last, answered := rv.resultOf(q)
	pause := reviseAgain
	if last.err != nil {
		pause = min(reviseAgain, reviseRetry*time.Duration(last.tries))
	}
	if answered && rv.now.Sub(last.at) < pause {
		return
	}
	q.Host = cmp.Or(q.From, vm.Revision.Host)
	anyHostWillDo := q.From == "" && q.OwnSHA == ""
	if anyHostWillDo && (answered || !rv.in.Hosts[q.Host].Connected) {
		q.Host = rv.nextHypervisor(s, last.asked.Host) // The previous one may lack the VM's storage.
	}
	if rv.in.Hosts[q.Host].Connected && rv.begin(q) {
		rv.running++
	}
}

// nextHypervisor returns the connected hypervisor that follows a host by name, or "".
func (rv *reviser) nextHypervisor(s *ledger.State, after haven.HostID) haven.HostID {
	at := slices.Index(rv.hostIDs, after)
	for i := range rv.hostIDs {
		if id := rv.hostIDs[(at+1+i)%len(rv.hostIDs)]; rv.in.Hosts[id].Connected && s.Hosts[id].Role != haven.RoleWitness {
			return id
		}
	}
	return ""
}

// resultOf returns the latest result for q's VM, if that request equalled q apart from the host that was asked.
func (rv *reviser) resultOf(q Revise) (revisionResult, bool) {
	last := rv.results[q.VM]
	q.Host = last.asked.Host
	if last.asked != q {
		return revisionResult{}, false
	}
	return last, true
}

// reviseDone records the definition that a host has found, if it differs from the ledger's or an operator
// requested it.
func (rv *reviser) reviseDone(s *ledger.State, act Revise, d Done) {
	rv.running--
	vm := s.VMs[act.VM]
	switch {
	case vm == nil || vm.Phase != ledger.PhaseFreed || vm.Epoch != act.Epoch: // The VM no longer waits for that start.
		return
	case vm.Definition.SHA != act.SHA || vm.Revision.From != act.From: // The record has changed since the request.
		return
	}
	nothingToRecord := act.From == "" && d.Definition.SHA == act.SHA && reflect.DeepEqual(d.Facts, vm.Facts)
	if d.Err != nil || nothingToRecord {
		last, _ := rv.resultOf(act)
		rv.results[vm.ID] = revisionResult{asked: act, at: rv.now, err: d.Err, saved: d.Detail, tries: last.tries + 1}
		return
	}
	delete(rv.results, vm.ID)
	rv.change(vm, ledger.ReviseVM{
		VM: vm.ID, Epoch: vm.Epoch, From: act.From, HasNewerDisks: d.NewerDisks && act.Want == vm.Revision.Seen.Sum,
		Name: d.Info.Name, MemoryMiB: d.Info.MemoryMiB, VCPUs: d.Info.VCPUs, Definition: d.Definition, Facts: d.Facts,
	})
}

// definitionUpToDate reports whether a freed VM's definition is up to date, so that the VM may start. If not, it puts a hold
// on the VM, unless it is only waiting for a host's answer.
func (rv *reviser) definitionUpToDate(vm *ledger.VM) bool {
	if rv.changing[vm.ID] {
		return false
	}
	if vm.Facts.Source.DiskSum == 0 && !vm.Revision.BlocksStart() { // An old record has nothing to compare.
		return true
	}
	r, name := &vm.Revision, vmArgument(vm.Name)
	q, awaited := rv.buildRequest(vm)
	last, answered := rv.resultOf(q)
	orAccept := fmt.Sprintf("To start from the recorded disks, and lose what was written to others, run 'haven vm retry %s --accept-old-disks'", name)
	retrying := last.err != nil && last.tries < revisePatience
	// An operator who has accepted the old disks does without a definition that was only edited on the host.
	needsEdited := q.OwnSHA != "" && !r.OldAccepted
	needsNewer := q.From != "" || q.Want != 0 || needsEdited
	var why string
	switch {
	case r.From != "" && !rv.in.Hosts[r.From].Connected:
		why = fmt.Sprintf("its definition is to come from %s, which does not answer. To withdraw that, run 'haven vm retry %s'", r.From, name)
	case awaited && (!answered || retrying):
		return false
	case last.err != nil && needsNewer:
		why = fmt.Sprintf("it has a newer definition, which %s cannot provide: %v. Haven keeps trying. %s", last.asked.Host, last.err, orAccept)
	case q.Want != 0:
		why = fmt.Sprintf("its disks changed on %s after its definition was recorded, and Haven cannot find the new ones. "+
			"Bring %[1]s back if it is down. Or correct the disks in %[2]s on %[3]s, run 'virsh define %[2]s' there, and then 'haven vm retry %[4]s --definition-from %[3]s'. %[5]s",
			r.Seen.Host, plain.ShellQuote(last.saved), last.asked.Host, name, orAccept)
	case r.BlocksStart():
		why = r.Superseded
	default:
		return true
	}
	rv.holdVM(vm, haven.Hold{Reason: haven.HoldOutdated, Detail: why})
	return false
}

// ActiveVMs returns the number of active VMs in a host's last report, protected or not.
func (p *Predictor) ActiveVMs(host haven.HostID) (n int) {
	vms := p.m.in.Hosts[host].LastInventory().VMs
	for i := range vms {
		if vms[i].State.Present() {
			n++
		}
	}
	return n
}

// sourceChanged reports whether the owner's report shows a change that the definition's digest misses.
func sourceChanged(s *ledger.State, vm *ledger.VM, info haven.VMInfo) bool {
	otherSource := info.SourceSHA != "" && info.SourceSHA != vm.Facts.Source.SHA
	copyEnded := vm.Revision.Seen.Copying && !info.Copying
	otherCopies := s.Level >= ledger.EvidenceLevel && info.Copying != (len(vm.Facts.Source.Copies) > 0)
	return otherSource || copyEnded || otherCopies || vm.Revision.Outdated
}

// leftWhileRunning reports whether a VM has left the disks of its persistent definition, which a freshly fetched
// source shows to differ from those in use. If not, a user has chosen them for the next boot. vm is nil if the VM
// is not in the ledger.
func leftWhileRunning(vm *ledger.VM, fresh haven.DefinitionSource) bool {
	if vm == nil {
		return false
	}
	switch was := vm.Facts.Source; {
	case was.StoredSHA == "": // The VM found that definition when it arrived on its host.
		return true
	case was.AbandonedSum == fresh.AbandonedSum: // It is known already.
		return true
	case was.AbandonedSum != 0 && slices.Equal(was.LiveOnly, fresh.LiveOnly): // Only other drives have changed.
		return true
	case was.DiskSum == fresh.AbandonedSum: // The VM ran with those disks until now.
		return true
	default: // The running VM has changed, and the persistent definition has not.
		return was.DiskSum != fresh.DiskSum && was.StoredSHA == fresh.StoredSHA
	}
}

// shouldRecordSource reports whether to commit an unchanged definition because its source has changed. It returns false if
// that would drop the VM's list of needs.
func shouldRecordSource(s *ledger.State, vm *ledger.VM, d Done) bool {
	return sourceChanged(s, vm, d.Info) && (d.Facts.Needs.Listed || !vm.Facts.Needs.Listed)
}

// pruneResults drops the results of VMs that no longer wait for a start. It is called at the end of a step.
func (rv *reviser) pruneResults(s *ledger.State) {
	clear(rv.changing)
	for id := range rv.results {
		if vm := s.VMs[id]; vm == nil || vm.Phase != ledger.PhaseFreed {
			delete(rv.results, id)
		}
	}
}
