package vmrestart

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// Journal stores an executor's state durably. The state must be on disk when Save returns.
type Journal interface {
	Load() (JournalState, error)
	Save(JournalState) error
}

// JournalState is the content of the journal: the highest term that was seen
// and the latest order for each VM.
type JournalState struct {
	Version int                        `json:"version"`
	Highest haven.Term                 `json:"highest_term"`
	VMs     map[haven.VMID]OrderRecord `json:"vms"`
	// Released maps the VMs that Haven stopped on purpose to the boot in which it did so; see [Executor.Release].
	Released map[haven.VMID]haven.BootID `json:"released,omitempty"`
	// Forgotten has the latest orders that [Executor.Forget] has removed from VMs, oldest first.
	Forgotten []ForgottenOrder `json:"forgotten,omitempty"`
}

// ForgottenOrder is what is needed to refuse an order that arrives again, or an older one for its VM.
type ForgottenOrder struct {
	VM         haven.VMID  `json:"vm"`
	Generation uint64      `json:"generation"`
	Epoch      haven.Epoch `json:"epoch"`
}

// OrderRecord is one order and its status.
type OrderRecord struct {
	Order  haven.Order       `json:"order"`
	Status haven.OrderStatus `json:"status"`
	Detail string            `json:"detail,omitempty"`
	// Adapted is as in haven.OrderReport.
	Adapted bool `json:"adapted,omitempty"`
	Locked  bool `json:"locked,omitempty"`
	// Notes says how a start whose outcome is not known yet has adapted the VM.
	Notes string `json:"notes,omitempty"`
	// Superseded is as in haven.OrderReport.
	Superseded bool `json:"superseded,omitempty"`
	// Tried is written before the hypervisor is called, so that after a crash the agent knows that the VM
	// may have been started.
	Tried bool `json:"tried,omitempty"`
}

func (s JournalState) clone() JournalState {
	s.VMs = maps.Clone(s.VMs)
	s.Released = maps.Clone(s.Released)
	s.Forgotten = slices.Clone(s.Forgotten)
	return s
}

const journalVersion = 1

// FileJournal keeps the journal in one file, replaced as a whole.
type FileJournal struct{ Path string }

// Load reads the file. A missing file is an empty journal, but a damaged file is always an error.
func (j FileJournal) Load() (JournalState, error) {
	s, err := atomicfile.ReadVersioned[JournalState](j.Path, journalVersion)
	if err != nil {
		return JournalState{}, err
	}
	if s.Version == 0 { // There is no file.
		return JournalState{Version: journalVersion, VMs: map[haven.VMID]OrderRecord{}}, nil
	}
	if s.VMs == nil {
		return JournalState{}, fmt.Errorf("%s is damaged: the list of orders is missing", j.Path)
	}
	for id, r := range s.VMs {
		if r.Order.VM != id || r.Order.ID == "" || r.Status == haven.OrderNone {
			return JournalState{}, fmt.Errorf("%s is damaged: the order of VM %q", j.Path, id)
		}
	}
	return s, nil
}

// Save replaces the file atomically. On a full disk it deletes the reserve file and tries again.
func (j FileJournal) Save(s JournalState) error {
	s.Version = journalVersion
	// After an error the file may have the old or the new content. The caller must assume neither.
	err := atomicfile.WriteJSON(j.Path, s)
	if full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT); full && os.Remove(j.reserve()) == nil {
		return atomicfile.WriteJSON(j.Path, s)
	}
	return err
}

// reserveSize is the disk space set aside for when the disk is full. It is enough for the journal of a
// thousand VMs.
const reserveSize = 1 << 20

func (j FileJournal) reserve() string { return j.Path + ".reserve" }

// Room creates the reserve file, and returns an error if the journal could not be written without
// deleting it. The reserve is for the orders that are already on their way when the disk fills up.
func (j FileJournal) Room() error {
	if _, err := os.Stat(j.reserve()); err != nil {
		if err := atomicfile.Write(j.reserve(), randomBytes(reserveSize)); err != nil {
			return err
		}
	}
	probe := j.Path + ".probe" // It is not synced, and so seldom reaches the disk.
	return cmp.Or(os.WriteFile(probe, randomBytes(8<<10), 0o600), os.Remove(probe))
}

// randomBytes returns random bytes, which occupy their full size even on a compressing file system.
func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.Read(data) // It never fails.
	return data
}
