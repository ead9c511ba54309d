package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

const (
	// MaxFirmwareTotal limits the copies of all VMs together, so that a backup stays within
	// the size that can be restored.
	MaxFirmwareTotal = 64 << 20
	// MaxFirmwareProblem limits the text that explains an outdated copy.
	MaxFirmwareProblem = 500
	maxFirmwareName    = 128 // of a key id or digest

	noFirmwareRoom = "the ledger has no room for more firmware state"
)

// FirmwareCopy is an encrypted copy of a VM's UEFI variables and TPM state. The ledger
// never has the key.
type FirmwareCopy struct {
	// Digest identifies content and key. It is empty while the copy is known to be
	// outdated, and Problem then says why no newer one could be made.
	Digest  string    `json:"digest,omitempty"`
	Problem string    `json:"problem,omitempty"`
	KeyID   string    `json:"key_id,omitempty"`
	Data    []byte    `json:"data,omitempty"`
	At      time.Time `json:"at,omitzero"` // when Data was stored
	// Read says when the VM's host had Data, by that host's uptime. It is zero for a copy from before EvidenceLevel.
	Read haven.FirmwareReading `json:"read,omitzero" level:"8"`
}

// Current reports whether there is a copy and no newer state is known.
func (f FirmwareCopy) Current() bool { return f.Digest != "" }

func (f FirmwareCopy) tooLarge() bool {
	return len(f.Data) > MaxPackedBytes || len(f.Problem) > MaxFirmwareProblem || max(len(f.Digest), len(f.KeyID), len(f.Read.Boot)) > maxFirmwareName
}

// SaveFirmware stores the firmware state that a VM has on the host where it ran last. With
// Problem instead of Data it marks the stored copy as outdated.
type SaveFirmware struct {
	VM haven.VMID `json:"vm"`
	// Host is where the state was read. It must be the VM's LastHost.
	Host haven.HostID `json:"host"`
	// Replaces is the digest of the stored copy, so that a delayed command cannot undo a newer one.
	Replaces string       `json:"replaces,omitempty"`
	Copy     FirmwareCopy `json:"copy"`
	// Unchanged and NewTPM compare Copy with the stored one, which the ledger cannot read: it has the
	// same content, or it lacks the stored TPM's keys.
	Unchanged bool `json:"unchanged,omitempty" level:"4"`
	NewTPM    bool `json:"new_tpm,omitempty" level:"4"`
	// RanOn is set, with a Problem, if only heartbeats show that the VM has run on another host since. That host has the
	// newest state, so it becomes the VM's LastHost.
	RanOn haven.HostID `json:"ran_on,omitempty" level:"8"`
}

func (SaveFirmware) kind() string { return "save-firmware" }
func (SaveFirmware) since() int   { return firmwareLevel }

func (c SaveFirmware) apply(s *State, _ Position) error {
	vm, next := s.RecordOf(c.VM), c.Copy
	switch {
	case vm == nil || !vm.Facts.Needs.FirmwareState:
		return reject("VM %s is not protected, or has no firmware state", c.VM)
	case vm.LastHost != c.Host:
		return reject("VM %s ran last on %s, not on %s", c.VM, vm.LastHost, c.Host)
	case vm.RestoresFirmware():
		return reject("an earlier firmware state of VM %s is being restored", c.VM)
	case next.Current() != (len(next.Data) > 0) || next.Current() == (next.Problem != ""):
		return reject("firmware state of VM %s: want either data with its digest, or a problem", c.VM)
	case next.tooLarge():
		return reject("firmware state of VM %s is too large", c.VM)
	case c.RanOn != "" && (next.Current() || !vm.mayHaveRunOn(c.RanOn)):
		return reject("VM %s is not known to have newer firmware state on %s", c.VM, c.RanOn)
	case next.Current() && next.Digest == vm.Firmware.Digest:
		vm.Firmware.Read = cmp.Or(vm.Firmware.Read, next.Read)
		return nil
	case c.Replaces != vm.Firmware.Digest:
		return reject("firmware state of VM %s has changed meanwhile", c.VM)
	}
	if s.Recorded[c.VM] != nil {
		s.saveRecordedFirmware(vm, next)
		return nil
	}
	if next.Current() {
		if s.setFirmware(vm, next, s.historyAfter(vm, c)) {
			return nil
		}
		next.Problem = noFirmwareRoom
	} else if s.firmwareBytes()-len(vm.Firmware.Data) > MaxFirmwareTotal { // a restored backup can add VMs
		next.Problem = noFirmwareRoom
	}
	vm.Firmware.Digest, vm.Firmware.Problem = "", next.Problem // an operator may still accept the old data
	if c.RanOn != "" {
		s.recordUnreportedRun(vm, c.RanOn)
	}
	return nil
}

// mayHaveRunOn reports whether a VM was last seen on a host, or has an open order for it.
func (vm *VM) mayHaveRunOn(host haven.HostID) bool {
	return vm.Revision.Seen.Host == host || (vm.Phase == PhaseOrdered && vm.Owner == host)
}

// recordUnreportedRun makes a host a VM's last host, although it has not reported the start or the migration.
func (s *State) recordUnreportedRun(vm *VM, host haven.HostID) {
	if vm.Revision.Seen.Host != host { // An order has started it. The previous host's heartbeats must no longer count.
		s.firmwareAtOrderedStart(vm, host)
		s.resetRevisionOnArrival(vm, vm.Definition.SHA)
	}
	s.setLastHost(vm, host)
	vm.LastHostOnlyEpoch = 0 // It was about the previous host.
}

func (s *State) firmwareBytes() (n int) {
	for _, vm := range s.VMs {
		n += len(vm.Firmware.Data)
	}
	return n
}

// setLastHost records that a VM runs on a host, whose local files are now the VM's newest.
func (s *State) setLastHost(vm *VM, host haven.HostID) {
	vm.SnapshotMetadata.movedTo(host)
	if s.Level >= firmwareLevel {
		vm.LastHost, vm.FirmwareLossAccepted, vm.ChangedDisksAccepted = host, false, false
	}
}

// recordFactsRead records that the owner has just read a VM's definition.
func (s *State) recordFactsRead(vm *VM) {
	s.setLastHost(vm, vm.Owner)
	if vm.RequirementsEpoch = 0; vm.Facts.Needs.Listed {
		vm.RequirementsEpoch = vm.Epoch
	}
	if vm.Facts.Needs.Listed && !vm.Facts.Needs.FirmwareState {
		s.dropFirmware(vm)
	}
}

// Obstacles returns what keeps a VM from starting on any other host. An emulated TPM is not
// among them when the ledger replicates its state.
func (vm *VM) Obstacles() []haven.Obstacle {
	if !vm.Facts.Needs.FirmwareState || !slices.ContainsFunc(vm.Facts.Obstacles, haven.Obstacle.Travels) {
		return vm.Facts.Obstacles
	}
	return slices.DeleteFunc(slices.Clone(vm.Facts.Obstacles), haven.Obstacle.Travels)
}

// LacksFirmware reports whether a start on another host than LastHost would lose firmware
// state, and no operator has accepted that.
func (vm *VM) LacksFirmware() bool {
	return vm.Facts.Needs.FirmwareState && !vm.Firmware.Current() && !vm.FirmwareLossAccepted
}

// FirmwareChanged reports whether a reading on a host that runs a VM shows a newer state than the ledger's copy.
func (s *State) FirmwareChanged(vm *VM, on haven.HostID, seen haven.FirmwareReading) bool {
	copied, host := vm.Firmware.Read, s.Hosts[on]
	switch {
	case !vm.Facts.Needs.FirmwareState, !vm.Firmware.Current(), vm.RestoresFirmware():
		return false
	case seen.Sum == 0, copied.Sum == 0, seen.Sum == copied.Sum:
		return false
	case seen.Boot == copied.Boot:
		return seen.Uptime > copied.Uptime
	}
	copiedInLaterBoot := host != nil && host.Boot == copied.Boot
	return !copiedInLaterBoot
}
