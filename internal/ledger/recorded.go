package ledger

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// A recorded VM is an unprotected VM of which the ledger only keeps a copy, in State.Recorded, so that an operator can
// start or move it after its host has failed. Nothing else acts on it. Such a request makes it a tracked VM in
// State.VMs, and it becomes a recorded VM again afterwards.

// MaxRecordedFirmware limits the firmware copies of all recorded VMs together. They take no room from protected VMs.
const MaxRecordedFirmware = 16 << 20

// RecordVM stores the definition that a host has of an unprotected VM. It does nothing for a VM in State.VMs.
type RecordVM struct {
	ReportedVM
	Stopped bool `json:"stopped,omitempty"`
}

// DropRecordedVM forgets a recorded VM, unless its record has changed since the decision.
type DropRecordedVM struct {
	VM            haven.VMID   `json:"vm"`
	Host          haven.HostID `json:"host"`
	DefinitionSHA string       `json:"definition_sha"`
}

func (RecordVM) kind() string       { return "record-vm" }
func (DropRecordedVM) kind() string { return "drop-recorded-vm" }

func (RecordVM) since() int       { return RecordedLevel }
func (DropRecordedVM) since() int { return RecordedLevel }

func (c RecordVM) apply(s *State, _ Position) error {
	if s.VMs[c.VM] != nil {
		return nil
	}
	if err := c.checkReport(s); err != nil {
		return err
	}
	vm := s.Recorded[c.VM]
	if vm == nil && len(s.Recorded) >= MaxVMs {
		return reject("%d unprotected VMs are recorded, the limit", MaxVMs)
	}
	s.noteName(c.VM, c.Name)
	if vm == nil {
		vm = &VM{ID: c.VM, Unprotected: true, Phase: PhaseOwned, Epoch: s.MaxRemovedEpoch + 1}
		s.addRecorded(vm)
	}
	if vm.Owner != c.Host || !c.Facts.Needs.FirmwareState {
		vm.Firmware = FirmwareCopy{}
	}
	if c.Stopped || vm.OwnerBoot != c.Boot {
		vm.forgetFlows()
	}
	c.copyDefinitionTo(vm)
	vm.Owner, vm.OwnerBoot = c.Host, c.Boot
	vm.OwnerState = s.Hosts[c.Host].State
	vm.LeftoverDefinitionHosts = without(vm.LeftoverDefinitionHosts, c.Host)
	vm.Autostart = c.Autostart
	vm.Desired = DesiredRunning
	if c.Stopped {
		vm.Desired = DesiredStopped
	} else {
		vm.endOutage(c.Host, c.At)
	}
	s.recordFactsRead(vm)
	s.recordDefinitionFetched(vm)
	return nil
}

func (c DropRecordedVM) apply(s *State, _ Position) error {
	vm := s.Recorded[c.VM]
	if vm == nil {
		return nil
	}
	if vm.Owner != c.Host || vm.Definition.SHA != c.DefinitionSHA {
		return reject("%s has changed meanwhile; try again", c.VM)
	}
	s.noteDeleted(vm)
	s.dropRecorded(c.VM)
	return nil
}

func (s *State) addRecorded(vm *VM) {
	if s.Recorded == nil {
		s.Recorded = map[haven.VMID]*VM{}
	}
	s.Recorded[vm.ID] = vm
	s.keepOverride(vm.ID)
}

func (s *State) dropRecorded(id haven.VMID) {
	delete(s.Recorded, id)
	if len(s.Recorded) == 0 {
		s.Recorded = nil
	}
}

// RecordOf returns the record of a protected, tracked or recorded VM, or nil.
func (s *State) RecordOf(id haven.VMID) *VM { return cmp.Or(s.VMs[id], s.Recorded[id]) }

// RecordedIDs returns the recorded VMs in order.
func (s *State) RecordedIDs() []haven.VMID { return slices.Sorted(maps.Keys(s.Recorded)) }

// takeOverRecorded ends the recorded VM, if there is one, of which vm is the new record in State.VMs.
func (s *State) takeOverRecorded(vm *VM) {
	old := s.Recorded[vm.ID]
	if old == nil {
		return
	}
	vm.LeftoverDefinitionHosts = without(old.LeftoverDefinitionHosts, vm.Owner)
	if old.Owner == vm.Owner && vm.Facts.Needs.FirmwareState {
		vm.Firmware = old.Firmware
	}
	vm.Baseline = old.Baseline
	vm.Outages = old.Outages
	vm.HandStart = old.HandStart
	if old.OwnerBoot != vm.OwnerBoot || vm.Desired != DesiredRunning {
		vm.forgetFlows()
	}
	s.dropRecorded(vm.ID)
}

// keepAsRecorded makes a recorded VM of one that leaves State.VMs. Unless a host has confirmed the definition, it has no
// OwnerState until that is read again.
func (s *State) keepAsRecorded(vm *VM, confirmed bool) {
	if s.Level < RecordedLevel || len(s.Recorded) >= MaxVMs || s.Hosts[vm.Owner] == nil {
		return
	}
	kept := &VM{
		ID: vm.ID, Name: vm.Name, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs,
		Definition: vm.Definition, Facts: vm.Facts, Revision: vm.Revision, RequirementsEpoch: vm.RequirementsEpoch,
		Unprotected: true, Autostart: vm.Autostart, Desired: vm.Desired, Phase: PhaseOwned, Epoch: vm.Epoch,
		Owner: vm.Owner, OwnerBoot: vm.OwnerBoot, LastHost: vm.Owner,
		LeftoverDefinitionHosts: vm.LeftoverDefinitionHosts, Baseline: vm.Baseline, Outages: vm.Outages,
	}
	if began := vm.LastBegan(); !began.IsZero() {
		kept.HandStart = HandStart{Host: vm.Owner, At: began}
	}
	if confirmed {
		kept.OwnerState = s.Hosts[vm.Owner].State
	}
	if vm.LastHost == vm.Owner {
		kept.Firmware = vm.Firmware
	}
	if !s.hasRoomForFirmware(kept, kept.Firmware) && !vm.Unprotected {
		kept.Firmware = FirmwareCopy{Problem: noFirmwareRoom}
	}
	s.addRecorded(kept)
}

// saveRecordedFirmware stores a recorded VM's firmware state, or marks its copy as outdated. It keeps no history.
func (s *State) saveRecordedFirmware(vm *VM, next FirmwareCopy) {
	if next.Current() && s.hasRoomForFirmware(vm, next) {
		vm.Firmware = next
		return
	}
	vm.Firmware.Digest, vm.Firmware.Problem = "", cmp.Or(next.Problem, noFirmwareRoom)
}

// hasRoomForFirmware reports whether a recorded VM can have a firmware copy within MaxRecordedFirmware.
func (s *State) hasRoomForFirmware(vm *VM, next FirmwareCopy) bool {
	total := len(next.Data)
	for _, other := range s.Recorded {
		if other != vm {
			total += len(other.Firmware.Data)
		}
	}
	return total <= MaxRecordedFirmware
}

// MayRunElsewhere reports whether nothing in a VM's record ties it to its host.
func (vm *VM) MayRunElsewhere() bool {
	isLocal := func(disk haven.WritableDisk) bool { return !diskid.Shared(disk.ID) }
	return len(vm.Obstacles()) == 0 && !slices.ContainsFunc(vm.Facts.Needs.Writes, isLocal)
}

// OwnerLost reports whether a recorded VM's host may be unable to provide its definition: the host is confirmed off,
// or has not shown the definition since it got a new data directory, as on a new system disk.
func (s *State) OwnerLost(vm *VM) bool {
	h := s.Hosts[vm.Owner]
	return h.ConfirmedOff() || h.State != vm.OwnerState
}

// Stranded returns an unprotected VM whose host is lost as a stopped, tracked VM, which an operator can start or move.
// It returns nil for any other VM. The result is a copy.
func (s *State) Stranded(id haven.VMID) *VM {
	vm := s.RecordOf(id)
	if s.Level < RecordedLevel || vm == nil || !vm.Unprotected || s.Hosts[vm.Owner] == nil {
		return nil
	}
	h := s.Hosts[vm.Owner]
	recorded := s.Recorded[id] != nil && s.OwnerLost(vm)
	wentDownTracked := h.ConfirmedOff() && s.WaitsForStartRequest(vm) && !vm.InAnyMigration()
	if !recorded && !wentDownTracked {
		return nil
	}
	stopped := *vm
	stopped.Phase, stopped.Desired = PhaseOwned, DesiredStopped
	stopped.OwnerBoot, stopped.OwnerState = h.Boot, ""
	stopped.Freed, stopped.MoveRequest = nil, nil
	stopped.Hold = haven.Hold{}
	stopped.QueuedAt = time.Time{}
	return &stopped
}

// WithStranded returns the state as it would be with the result of Stranded in State.VMs. The caller must not change it.
func (s *State) WithStranded(id haven.VMID) *State {
	vm := s.Stranded(id)
	if vm == nil {
		return s
	}
	trial := *s
	trial.VMs = maps.Clone(s.VMs)
	trial.VMs[id] = vm
	return &trial
}

// track puts a VM's record into State.VMs, where it may be already.
func (s *State) track(vm *VM) {
	s.VMs[vm.ID] = vm
	s.dropRecorded(vm.ID)
}

// WaitsForStartRequest reports whether a VM has gone down, and only an operator's request would start it: it is
// unprotected, or has the priority off.
func (s *State) WaitsForStartRequest(vm *VM) bool {
	return vm.Phase == PhaseFreed && !vm.MayRunUnseen() && s.PolicyOf(vm).Priority == haven.PriorityOff
}

// RecordedAtRisk returns the recorded VMs that must move before a host is removed, unless an operator gives them up.
// Those are all of them if the host is lost. A host that is alive keeps its running VMs and those that are tied to it.
func (s *State) RecordedAtRisk(h *Host) (ids []haven.VMID) {
	for id, vm := range s.Recorded {
		if vm.Owner != h.ID {
			continue
		}
		lost := s.OwnerLost(vm) || s.releasedAfterRestore(h)
		if lost || (vm.IsStopped() && vm.MayRunElsewhere()) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// mergeRecorded copies the recorded VMs of the current ledger p into a backup whose other VMs are merged already.
func (s *State) mergeRecorded(p *State) {
	for _, vm := range p.Recorded {
		s.addRecorded(vm)
	}
	for id := range s.VMs {
		s.dropRecorded(id)
	}
}
