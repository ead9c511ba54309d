package vmrestart

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// Journal keeps what an executor must not forget. Save has it on disk when it
// returns.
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
	// Released are the VMs that a configured response stopped, each with the boot
	// in which it did; see Executor.Release.
	Released map[haven.VMID]haven.BootID `json:"released,omitempty"`
}

// OrderRecord is one order and its status.
type OrderRecord struct {
	Order  haven.Order       `json:"order"`
	Status haven.OrderStatus `json:"status"`
	Detail string            `json:"detail,omitempty"`
	// Adapted is as in haven.OrderReport.
	Adapted bool `json:"adapted,omitempty"`
	Locked  bool `json:"locked,omitempty"`
	// Superseded is as in haven.OrderReport.
	Superseded bool `json:"superseded,omitempty"`
	// Tried is on disk before the VM manager is called: a crash after it leaves
	// the outcome unknown.
	Tried bool `json:"tried,omitempty"`
}

func (s JournalState) clone() JournalState {
	s.VMs = maps.Clone(s.VMs)
	s.Released = maps.Clone(s.Released)
	return s
}

const journalVersion = 1

// FileJournal keeps the journal in one file, replaced as a whole.
type FileJournal struct{ Path string }

// Load reads the file. A file that does not exist is an empty journal; one that
// cannot be read whole is an error, never an empty journal.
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

// Save puts the new journal in the place of the old one.
func (j FileJournal) Save(s JournalState) error {
	s.Version = journalVersion
	// After an error the file may be either one. The caller takes neither for granted.
	err := atomicfile.WriteJSON(j.Path, s)
	if full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT); full && os.Remove(j.reserve()) == nil {
		return atomicfile.WriteJSON(j.Path, s)
	}
	return err
}

// reserveSize is what is kept of the disk for the moment in which it is full: enough for the
// journal of a thousand VMs.
const reserveSize = 1 << 20

func (j FileJournal) reserve() string { return j.Path + ".reserve" }

// Room fails when the journal could not be written now, or only by its reserve, which it makes.
// That is for orders which are on their way by then.
func (j FileJournal) Room() error {
	if _, err := os.Stat(j.reserve()); err != nil {
		if err := atomicfile.Write(j.reserve(), noise(reserveSize)); err != nil {
			return err
		}
	}
	probe := j.Path + ".probe" // It is not synced, and so seldom reaches the disk.
	return cmp.Or(os.WriteFile(probe, noise(8<<10), 0o600), os.Remove(probe))
}

// noise takes its room also where files are compressed.
func noise(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.Read(data) // It never fails.
	return data
}
