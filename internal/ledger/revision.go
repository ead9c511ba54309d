package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// VMRevision is what is known about changes to a VM since its definition was recorded.
type VMRevision struct {
	// Host is the host whose persistent definition replaces the ledger's if it changes: the VM's last
	// host, or a host that an operator named.
	Host haven.HostID `json:"host,omitempty"`
	// Seen is the latest observation of the running VM.
	Seen SeenDisks `json:"seen,omitzero"`
	// Arrived is set if Seen is from the target of a migration, which has not become the VM's owner.
	Arrived bool `json:"arrived,omitempty" level:"7"`
	// Outdated is set if the definition's disks differ from those in Seen.
	Outdated bool `json:"outdated,omitempty"`
	// Unlocked lists the images for which Seen.Host had no write lock when it died, although it had other locks.
	Unlocked []string `json:"unlocked,omitempty" level:"8"`
	// Superseded is a target's report of an image that is newer than a disk of the definition.
	Superseded string `json:"superseded,omitempty"`
	// From is an operator's request to replace the definition with that host's.
	From haven.HostID `json:"from,omitempty"`
	// OldAccepted is an operator's permission for the next start to ignore signs of newer disks.
	OldAccepted bool `json:"old_accepted,omitempty"`
}

// SeenDisks says with which disks a VM ran on a host, at an uptime of that host.
type SeenDisks struct {
	Host   haven.HostID  `json:"host"`
	Boot   haven.BootID  `json:"boot"`
	Uptime time.Duration `json:"uptime_ns,omitempty"`
	Sum    haven.DiskSum `json:"sum,omitempty"`
	// Copying is set if a block copy was running.
	Copying bool `json:"copying,omitempty" level:"8"`
}

// BlocksStart reports whether the definition must not be started as it is.
func (r *VMRevision) BlocksStart() bool {
	return r.From != "" || ((r.Outdated || r.Superseded != "") && !r.OldAccepted)
}

// NoteDisks records that a heartbeat shows a VM with other disks than it was last seen with, or that a block copy has
// begun or ended.
type NoteDisks struct {
	VM   haven.VMID `json:"vm"`
	Seen SeenDisks  `json:"seen"`
}

// NoteArrival records that a VM runs on the target of a migration. That host becomes its owner only when all others
// have confirmed that they do not have it. The VM may switch disks and end before then (P10).
type NoteArrival struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	Seen  SeenDisks   `json:"seen"`
}

// NoteUnlocked sets [VMRevision.Unlocked]. The ledger must keep that fact, because the locks are about to end.
type NoteUnlocked struct {
	VM     haven.VMID   `json:"vm"`
	Boot   haven.BootID `json:"boot"`
	Images []string     `json:"images"`
}

// ReviseVM replaces the definition of a waiting VM with a newer one.
type ReviseVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	// From is the [VMRevision.From] that this answers.
	From       haven.HostID  `json:"from,omitempty"`
	Name       string        `json:"name"`
	MemoryMiB  uint64        `json:"memory_mib"`
	VCPUs      int           `json:"vcpus"`
	Definition Definition    `json:"definition"`
	Facts      haven.VMFacts `json:"facts"`
	// HasNewerDisks is set if its disks are newer than those that the VM was last seen with.
	HasNewerDisks bool `json:"later,omitempty"`
}

func (NoteDisks) kind() string   { return "note-disks" }
func (NoteDisks) since() int     { return revisionLevel }
func (NoteArrival) kind() string { return "note-arrival" }
func (NoteArrival) since() int   { return arrivalLevel }
func (ReviseVM) kind() string    { return "revise-vm" }
func (ReviseVM) since() int      { return revisionLevel }

func (NoteUnlocked) kind() string { return "note-unlocked" }
func (NoteUnlocked) since() int   { return EvidenceLevel }

// DisksChanged reports whether an observation is newer than the ledger's, and shows other disks.
// It may come from the target of an order whose result is not known.
func (vm *VM) DisksChanged(seen SeenDisks) bool {
	switch last := vm.Revision.Seen; {
	case vm.Facts.Source.DiskSum == 0 || seen.Sum == 0:
		return false
	case seen.Host == last.Host && seen.Boot == last.Boot:
		return seen.Uptime > last.Uptime && seen.Sum != last.Sum
	}
	ordered := vm.Order != nil && vm.Order.Epoch == vm.Epoch && !vm.Order.Status.Final()
	return ordered && seen.Host == vm.Owner && seen.Boot == vm.OwnerBoot && seen.Sum != vm.Facts.Source.DiskSum
}

// HasAbandoned reports whether a VM had stopped using the disks of the persistent definition that its host reports.
// If only a heartbeat has shown a change, and the definition was not edited since, it counts as a replacement: a
// checksum cannot tell that from a disk that was only attached or detached.
func (vm *VM) HasAbandoned(stored haven.VMInfo) bool {
	r, source := vm.Revision, vm.Facts.Source
	switch {
	case stored.DiskSum == 0:
		return false
	case !r.Outdated || r.OldAccepted:
		return stored.DiskSum == source.AbandonedSum
	case stored.DiskSum == r.Seen.Sum: // The change was persistent.
		return false
	}
	unedited := source.StoredSHA != "" && stored.DefinitionSHA == source.StoredSHA
	return unedited || stored.DiskSum == source.DiskSum || stored.DiskSum == source.AbandonedSum
}

// CopyingChanged reports whether an observation is newer than the ledger's, and shows that a block copy has begun or
// ended.
func (vm *VM) CopyingChanged(seen SeenDisks) bool {
	last := vm.Revision.Seen
	newer := seen.Host == last.Host && seen.Boot == last.Boot && seen.Uptime > last.Uptime
	return newer && seen.Sum != 0 && seen.Copying != last.Copying
}

func (c NoteUnlocked) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Revision.Seen.Boot != c.Boot {
		return reject("VM %s did not run last in boot %s", c.VM, c.Boot)
	}
	for _, image := range c.Images {
		if !slices.ContainsFunc(vm.Facts.Needs.Writes, func(d haven.WritableDisk) bool { return d.Name == image }) {
			return reject("VM %s is not recorded with the disk %s", c.VM, image)
		}
	}
	vm.Revision.Unlocked = c.Images
	return nil
}

func (c NoteDisks) apply(s *State, _ Position) error {
	vm := s.RecordOf(c.VM)
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case vm.Revision.Seen == c.Seen:
		return nil
	case !vm.DisksChanged(c.Seen) && !vm.CopyingChanged(c.Seen):
		return reject("the disks of VM %s are not known to have changed on host %s", c.VM, c.Seen.Host)
	}
	if vm.Revision.Seen.Boot != c.Seen.Boot {
		s.resetRevisionOnArrival(vm, vm.Definition.SHA)
	}
	r := &vm.Revision
	r.Seen, r.Outdated, r.OldAccepted = c.Seen, c.Seen.Sum != vm.Facts.Source.DiskSum, false
	return nil
}

func (c NoteArrival) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Seen.Host, c.Seen.Boot); err != nil {
		return err
	}
	vm := s.VMs[c.VM]
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case vm.Epoch != c.Epoch || vm.Phase == PhaseOrdered:
		return reject("VM %s is %s, epoch %d", c.VM, vm.Phase, vm.Epoch)
	case vm.Facts.Source.DiskSum == 0 || c.Seen.Sum == 0:
		return reject("the disks of VM %s are not known", c.VM)
	case c.Seen.Boot == vm.OwnerBoot:
		return reject("host %s already owns VM %s", c.Seen.Host, c.VM)
	case c.Seen.Boot == vm.Revision.Seen.Boot: // NoteDisks records later changes.
		return nil
	}
	s.markLeftoverOfArrival(vm, c.Seen.Host)
	source := &vm.Facts.Source
	source.SHA, source.StoredSHA, source.LiveOnly, source.AbandonedSum = "", "", nil, 0
	source.Copies = nil
	vm.Revision = VMRevision{Host: c.Seen.Host, Seen: c.Seen, Arrived: true, Outdated: c.Seen.Sum != source.DiskSum}
	return nil
}

// markLeftoverOfArrival records that a VM, which is now on another host, has left a definition on the host of a
// NoteArrival.
func (s *State) markLeftoverOfArrival(vm *VM, now haven.HostID) {
	if vm.Revision.Arrived {
		s.markLeftoverDefinition(vm, vm.Revision.Seen.Host, now)
	}
}

func (c ReviseVM) apply(s *State, _ Position) error {
	vm, err := s.waitingVM(c.VM, c.Epoch)
	if err != nil {
		return err
	}
	if err := checkDefinition(c.VM, c.Definition, c.Facts); err != nil {
		return err
	}
	r := &vm.Revision
	if c.From != r.From {
		return reject("the definition of VM %s is to come from %q, not from %q", c.VM, r.From, c.From)
	}
	if c.From != "" {
		r.Host = c.From
		r.Seen.Copying = false // The operator has chosen between the image and its copy.
	}
	r.Outdated, r.From = r.Outdated && c.From == "" && !c.HasNewerDisks && c.Facts.Source.DiskSum != r.Seen.Sum, ""
	if c.Definition.SHA != vm.Definition.SHA && !vm.MayRunUnseen() && !s.mayHaveMigratedOut(vm) {
		vm.resetAttempts() // The failures were with the old definition.
	}
	vm.Name, vm.MemoryMiB, vm.VCPUs, vm.Definition, vm.Facts = c.Name, c.MemoryMiB, c.VCPUs, c.Definition, c.Facts
	return nil
}

// checkDefinition rejects a definition or facts that the ledger cannot keep.
func checkDefinition(id haven.VMID, d Definition, f haven.VMFacts) error {
	if d.SHA == "" || len(d.GZ) == 0 || len(d.GZ) > MaxDefinitionBytes {
		return reject("definition of VM %s has %d bytes and digest %q", id, len(d.GZ), d.SHA)
	}
	if err := CheckFacts(f); err != nil {
		return reject("VM %s: %s", id, err)
	}
	return nil
}

// recordDefinitionFetched records that the definition was just fetched from the owner. It keeps the disks in
// Revision.Seen if they come from a heartbeat that is newer than the definition.
func (s *State) recordDefinitionFetched(vm *VM) {
	source := vm.Facts.Source
	if s.Level < revisionLevel || source.DiskSum == 0 {
		vm.Revision = VMRevision{}
		return
	}
	seen := vm.Revision.Seen
	if seen.Boot != vm.OwnerBoot || seen.Uptime <= source.Uptime {
		seen = SeenDisks{Host: vm.Owner, Boot: vm.OwnerBoot, Uptime: source.Uptime, Sum: source.DiskSum, Copying: len(source.Copies) > 0}
	}
	vm.Revision = VMRevision{Host: vm.Owner, Seen: seen, Outdated: seen.Sum != source.DiskSum}
}

// resetRevisionOnArrival records that a VM has begun to run on its owner, whose persistent definition has the given
// digest, if that is known. The master then fetches the definition again.
func (s *State) resetRevisionOnArrival(vm *VM, storedSHA string) {
	r, source := vm.Revision, &vm.Facts.Source
	if s.Level < revisionLevel || source.DiskSum == 0 {
		vm.Revision = VMRevision{}
		return
	}
	source.SHA, source.StoredSHA, source.LiveOnly = "", storedSHA, nil
	source.AbandonedSum = 0
	source.Copies, r.Seen.Copying = nil, false // A block job ends with its QEMU.
	outdated := r.Outdated && !r.OldAccepted
	if r.Seen.Boot != vm.OwnerBoot {
		r.Seen.Host, r.Seen.Boot, r.Seen.Uptime = vm.Owner, vm.OwnerBoot, 0
		if !outdated {
			r.Seen.Sum = source.DiskSum
		}
	}
	vm.Revision = VMRevision{Host: vm.Owner, Seen: r.Seen, Outdated: outdated}
}

func (c ReviseVM) events(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Definition.SHA == c.Definition.SHA {
		return nil
	}
	return singleEvent(Event{Kind: "vm-redefined", VM: c.VM, Text: c.Name + " has changed since its definition was recorded, so Haven will start it from the newer one"})
}

// fillLastHost gives a waiting VM a LastHost if its record is older than that field, because an order is about to
// change its Owner.
func (s *State) fillLastHost(vm *VM) {
	if s.Level < EvidenceLevel || vm.LastHost != "" {
		return
	}
	startFailed := vm.Freed.By == FreedByRefusal || vm.Freed.By == FreedByFailure
	if !startFailed {
		vm.LastHost = vm.Owner
	} else if in := s.Incidents[vm.Incident]; in != nil {
		vm.LastHost = in.Host
	}
}
