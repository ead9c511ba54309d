package ledger

import (
	"bytes"
	"slices"

	"github.com/haven-ha/haven"
)

const (
	maxPinnedFirmware  = 8 // states of one VM
	maxStoppedFirmware = 3
)

// FirmwareCause says why an earlier state was kept.
type FirmwareCause string

// Routine causes. Such a state is dropped for newer states with the same cause, or when the ledger is full.
const (
	FirmwareChanged FirmwareCause = "changed"
	FirmwareStopped FirmwareCause = "stopped"
	FirmwareBackup  FirmwareCause = "backup" // it is the copy in a restored backup
)

// Causes that pin a state, because its replacement may not derive from it. A pinned state is kept
// even when the ledger is full.
const (
	FirmwareManualStart  FirmwareCause = "manual-start"
	FirmwareNewTPM       FirmwareCause = "new-tpm"
	FirmwareRemoved      FirmwareCause = "removed" // from the definition
	FirmwareLossAccepted FirmwareCause = "loss-accepted"
	FirmwareRestored     FirmwareCause = "restore"
)

func (c FirmwareCause) pins() bool {
	return c != FirmwareChanged && c != FirmwareStopped && c != FirmwareBackup
}

// EarlierFirmware is a state that an operator can restore.
type EarlierFirmware struct {
	N     int           `json:"n"`
	Copy  FirmwareCopy  `json:"copy"`
	Cause FirmwareCause `json:"cause"`
	// Host is where the cause occurred.
	Host haven.HostID `json:"host,omitempty"`
	// Unresolved is set on a state that was replaced unexpectedly, until an operator restores one.
	Unresolved bool `json:"unresolved,omitempty"`
}

// FirmwareHistory holds a VM's earlier states, oldest first.
type FirmwareHistory struct {
	States []EarlierFirmware `json:"states,omitempty"`
	LastN  int               `json:"last_n,omitempty"`
	// Pin is set when the VM started on PinHost without the current copy. That copy is pinned once
	// another replaces it, which never happens to state on shared storage.
	Pin     FirmwareCause `json:"pin,omitempty"`
	PinHost haven.HostID  `json:"pin_host,omitempty"`
	// Restore is set while the current copy overrides the files on the VM's last host.
	Restore PendingRestore `json:"restore,omitzero"`
}

// Find returns the state with a number.
func (h FirmwareHistory) Find(n int) (EarlierFirmware, bool) {
	if i := slices.IndexFunc(h.States, func(e EarlierFirmware) bool { return e.N == n }); i >= 0 {
		return h.States[i], true
	}
	return EarlierFirmware{}, false
}

// withCopy returns the history with a copy added. A copy that is already there keeps its number.
func (h FirmwareHistory) withCopy(f FirmwareCopy, cause FirmwareCause, host haven.HostID) FirmwareHistory {
	if cause.pins() {
		h.Pin, h.PinHost = "", ""
	}
	if len(f.Data) == 0 {
		return h
	}
	kept := EarlierFirmware{
		Copy: FirmwareCopy{KeyID: f.KeyID, Data: f.Data, At: f.At}, Cause: cause, Host: host,
		Unresolved: cause == FirmwareManualStart || cause == FirmwareNewTPM || cause == FirmwareRemoved,
	}
	h.States = slices.Clone(h.States)
	switch i := slices.IndexFunc(h.States, func(e EarlierFirmware) bool { return bytes.Equal(e.Copy.Data, f.Data) }); {
	case i < 0:
		h.LastN++
		kept.N = h.LastN
		h.States = append(h.States, kept)
	case kept.Unresolved || (cause.pins() && !h.States[i].Cause.pins()):
		kept.N = h.States[i].N
		h.States[i] = kept
	}
	if i := h.indexToDrop(cause); i >= 0 {
		h.States = slices.Delete(h.States, i, i+1)
	}
	return h
}

// indexToDrop returns the index of the state to drop after one was added, or -1. Pinned states are
// dropped from the middle: after a series of mistakes, the first is the one that the guest needs.
func (h FirmwareHistory) indexToDrop(added FirmwareCause) int {
	var peers []int
	firstUnresolved := slices.IndexFunc(h.States, func(e EarlierFirmware) bool { return e.Unresolved })
	for i, e := range h.States {
		if e.Cause == added || (e.Cause.pins() && added.pins()) {
			peers = append(peers, i)
		}
	}
	limit, drop := 1, 0
	if added.pins() {
		limit, drop = maxPinnedFirmware, maxPinnedFirmware/2
	} else if added == FirmwareStopped {
		limit = maxStoppedFirmware
	}
	if len(peers) <= limit {
		return -1
	}
	if peers[drop] == firstUnresolved {
		drop++
	}
	return peers[drop]
}

func (h FirmwareHistory) size() (pinned, routine int) {
	for _, e := range h.States {
		if e.Cause.pins() {
			pinned += len(e.Copy.Data)
		} else {
			routine += len(e.Copy.Data)
		}
	}
	return pinned, routine
}

// setFirmware stores a VM's copy and history, and drops routine states to stay within
// MaxFirmwareTotal. If that is not enough, it changes nothing and returns false.
func (s *State) setFirmware(vm *VM, current FirmwareCopy, h FirmwareHistory) bool {
	needed, spare := h.size()
	needed += len(current.Data)
	for _, other := range s.VMs {
		if other != vm {
			pinned, routine := other.FirmwareHistory.size()
			needed, spare = needed+len(other.Firmware.Data)+pinned, spare+routine
		}
	}
	if needed > MaxFirmwareTotal {
		return false
	}
	vm.Firmware, vm.FirmwareHistory = current, h
	if needed+spare <= MaxFirmwareTotal {
		return true
	}
	for _, id := range s.VMIDs() {
		h := &s.VMs[id].FirmwareHistory
		if _, routine := h.size(); needed+spare > MaxFirmwareTotal {
			h.States = slices.DeleteFunc(slices.Clone(h.States), func(e EarlierFirmware) bool { return !e.Cause.pins() })
			spare -= routine
		}
	}
	return true
}

// historyAfter returns a VM's history as it is once a save has replaced the current copy.
func (s *State) historyAfter(vm *VM, c SaveFirmware) FirmwareHistory {
	switch h := vm.FirmwareHistory; {
	case s.Level < firmwareHistoryLevel || c.Unchanged:
		return h
	case h.Pin != "":
		return h.withCopy(vm.Firmware, h.Pin, h.PinHost)
	case c.NewTPM:
		return h.withCopy(vm.Firmware, FirmwareNewTPM, c.Host)
	default:
		return h.withCopy(vm.Firmware, FirmwareChanged, c.Host)
	}
}

// keepFirmware adds a routine state to a VM's history, if there is room.
func (s *State) keepFirmware(vm *VM, f FirmwareCopy, cause FirmwareCause) {
	if s.Level >= firmwareHistoryLevel && len(f.Data) > 0 {
		s.setFirmware(vm, vm.Firmware, vm.FirmwareHistory.withCopy(f, cause, vm.LastHost))
	}
}

// dropFirmware handles a definition that has neither UEFI variables nor a TPM.
func (s *State) dropFirmware(vm *VM) {
	if s.Level >= firmwareHistoryLevel {
		vm.FirmwareHistory = vm.FirmwareHistory.withCopy(vm.Firmware, FirmwareRemoved, vm.LastHost)
		vm.FirmwareHistory.Restore = PendingRestore{}
	}
	vm.Firmware = FirmwareCopy{}
}

// firmwareAtManualStart notes a start with whatever files a host had. Call it before runsOn.
func (s *State) firmwareAtManualStart(vm *VM, host haven.HostID) {
	h := &vm.FirmwareHistory
	if c := s.ClaimOn(vm.ID); c.Host == host && c.Firmware {
		s.firmwareAtOrderedStart(vm, host)
	} else if s.Level >= firmwareHistoryLevel && len(vm.Firmware.Data) > 0 && (host != vm.LastHost || vm.RestoresFirmware()) {
		h.Pin, h.PinHost, h.Restore = FirmwareManualStart, host, PendingRestore{}
	}
}

// firmwareAtOrderedStart notes a start for which Haven put the files in place. Call it before runsOn.
func (s *State) firmwareAtOrderedStart(vm *VM, host haven.HostID) {
	h := &vm.FirmwareHistory
	h.Restore = PendingRestore{}
	if s.Level >= firmwareHistoryLevel && vm.FirmwareLossAccepted {
		h.Pin, h.PinHost = FirmwareLossAccepted, host
	} else if host != vm.LastHost {
		h.Pin, h.PinHost = "", ""
	}
}

// backupFirmware returns the copies in a backup that is being restored. It cancels the backup's
// pending restores: those VMs may have run since, and their hosts then have newer files.
func (s *State) backupFirmware() map[haven.VMID]FirmwareCopy {
	copies := map[haven.VMID]FirmwareCopy{}
	for id, vm := range s.VMs {
		copies[id], vm.FirmwareHistory.Restore = vm.Firmware, PendingRestore{}
	}
	return copies
}

// keepBackupFirmware lets operators restore the copies of a backup, which newer ones supersede.
func (s *State) keepBackupFirmware(copies map[haven.VMID]FirmwareCopy) {
	for _, id := range s.VMIDs() {
		s.keepFirmware(s.VMs[id], copies[id], FirmwareBackup)
	}
}
