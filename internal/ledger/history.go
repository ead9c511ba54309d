package ledger

import (
	"bytes"
	"time"

	"github.com/haven-ha/haven"
)

const (
	// MaxHistoryTotal limits the copies of all VMs together.
	MaxHistoryTotal = 16 << 20
	// MaxHistoryProblem limits HistoryCopy.Problem.
	MaxHistoryProblem = 500
)

// HistoryCopy is an encrypted copy of the metadata of a VM's snapshots and backup checkpoints.
type HistoryCopy struct {
	// Revision counts the updates. It is 0 for a VM that never had any metadata.
	Revision uint64 `json:"revision"`
	// Data is empty if the VM has no snapshots and no checkpoints.
	Data        []byte `json:"data,omitempty"`
	Snapshots   int    `json:"snapshots,omitempty"`
	Checkpoints int    `json:"checkpoints,omitempty"`
	// Holder is the host whose libvirt has the original, and Boot its boot at the time. Without a
	// holder, the VM's host must restore the copy before it may replace it.
	Holder haven.HostID `json:"holder,omitempty"`
	Boot   haven.BootID `json:"boot,omitempty"`
	// HandedOver says that the copy was made for a migration, and so lacks no change.
	HandedOver bool `json:"handed_over,omitempty"`
	// NeedsFullBackup is set from the loss of the VM's checkpoints until it has a new one.
	NeedsFullBackup bool `json:"needs_full_backup,omitempty"`
	// Problem says why the copy is outdated or not restored, or why checkpoints are not repaired.
	Problem string `json:"problem,omitempty"`
}

// Same reports whether two copies differ at most in their revisions.
func (h HistoryCopy) Same(o HistoryCopy) bool {
	sameContent := bytes.Equal(h.Data, o.Data) // The numbers of snapshots and checkpoints follow from the data.
	sameHolder := h.Holder == o.Holder && h.Boot == o.Boot
	sameStatus := h.HandedOver == o.HandedOver && h.NeedsFullBackup == o.NeedsFullBackup && h.Problem == o.Problem
	return sameContent && sameHolder && sameStatus
}

// SaveHistory replaces a VM's HistoryCopy by its next revision.
type SaveHistory struct {
	VM haven.VMID `json:"vm"`
	// Host must be the VM's LastHost.
	Host haven.HostID `json:"host"`
	Copy HistoryCopy  `json:"copy"`
	At   time.Time    `json:"at"`
}

func (SaveHistory) kind() string { return "save-history" }
func (SaveHistory) since() int   { return historyLevel }

func (c SaveHistory) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case vm.LastHost != c.Host || (c.Copy.Holder != "" && c.Copy.Holder != c.Host):
		return reject("VM %s ran last on %s, not on %s", c.VM, vm.LastHost, c.Host)
	case c.Copy.Revision == vm.SnapshotMetadata.Revision && c.Copy.Same(vm.SnapshotMetadata):
		return nil // a command may be in the log twice
	case c.Copy.Revision != vm.SnapshotMetadata.Revision+1:
		return reject("snapshot metadata of VM %s has changed meanwhile", c.VM)
	case len(c.Copy.Data) > MaxPackedBytes || len(c.Copy.Problem) > MaxHistoryProblem:
		return reject("snapshot metadata of VM %s is too large", c.VM)
	case len(c.Copy.Data) > s.HistoryRoom(c.VM):
		return reject("the ledger has no room for more snapshot metadata")
	}
	vm.SnapshotMetadata = c.Copy
	return nil
}

// HistoryRoom returns how many bytes the other VMs leave for this VM's copy.
func (s *State) HistoryRoom(id haven.VMID) int {
	room := MaxHistoryTotal
	for _, vm := range s.VMs {
		if vm.ID != id {
			room -= len(vm.SnapshotMetadata.Data)
		}
	}
	return room
}

func (c SaveHistory) events(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || vm.SnapshotMetadata.NeedsFullBackup || !c.Copy.NeedsFullBackup {
		return nil
	}
	return singleEvent(Event{Kind: "vm-needs-full-backup", At: c.At, Host: c.Host, VM: c.VM, Text: vm.Name + " lost its backup checkpoints, so its next backup must be full"})
}

// movedTo records that the VM runs on host. A different Holder is cleared, because its metadata may
// now be deleted or become outdated.
func (h *HistoryCopy) movedTo(host haven.HostID) {
	if h.Holder != host {
		h.Holder, h.Boot = "", ""
	}
}
