package storagebeat

import (
	"fmt"
	"time"
	"uuid"

	haven "github.com/haven-ha/haven"
)

// Writer identifies which of a host's two processes writes a heartbeat. Each has its own
// record, so that a dead agent can be distinguished from a dead host.
type Writer uint8

// The writers of a host. The numbers are those in the record.
const (
	WriterAgent  Writer = 1
	WriterHelper Writer = 2
)

// String is "agent" or "helper", or the number of a writer that this version does not know.
func (w Writer) String() string {
	switch w {
	case WriterAgent:
		return "agent"
	case WriterHelper:
		return "helper"
	}
	return fmt.Sprintf("writer-%d", uint8(w))
}

// ParseWriter reads what Writer.String wrote.
func ParseWriter(s string) (Writer, error) {
	switch s {
	case "agent":
		return WriterAgent, nil
	case "helper":
		return WriterHelper, nil
	}
	return 0, fmt.Errorf("writer %q: want agent or helper", s)
}

// StoreID is a store's identity, drawn at random by haven store init. Every
// record names the store it was written for.
type StoreID [16]byte

// IsZero reports whether there is no identity.
func (id StoreID) IsZero() bool { return id == StoreID{} }

// String is the ID in the form of a UUID.
func (id StoreID) String() string { return formatUUID(id) }

// MarshalText writes the identity as a UUID.
func (id StoreID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (id *StoreID) UnmarshalText(b []byte) error {
	u, ok := parseUUID(string(b))
	if !ok {
		return fmt.Errorf("store id %q: want a UUID", b)
	}
	*id = u
	return nil
}

// Heartbeat is the content of one heartbeat.
type Heartbeat struct {
	Store  StoreID      `json:"store"`
	Host   haven.HostID `json:"host"`
	Writer Writer       `json:"writer"`

	// Boot, State and Incarnation identify the writer's process run. Incarnation only grows for one State.
	Boot        haven.BootID      `json:"boot"`
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	// Machine distinguishes a reboot from another machine that uses the host's name.
	Machine Machine `json:"machine,omitzero"`
	// Sequence counts the attempted writes of this process run, from 1.
	Sequence uint64 `json:"sequence"`
	// Interval is the time the writer means to leave between two heartbeats.
	Interval time.Duration `json:"interval_ns"`

	Term        haven.Term   `json:"term"`             // highest term that the writer has seen
	Master      haven.HostID `json:"master,omitempty"` // the master that the writer knows; empty if none
	KnowsLedger bool         `json:"knows_ledger"`     // the host is, or was, part of a cluster that has a ledger
	Isolated    bool         `json:"isolated"`         // the host reaches no other host on the network
	// Releasing means that the host is isolated and is stopping its VMs, as configured. A VM
	// that is not in VMs has stopped, and the host will not restart it on its own.
	Releasing bool `json:"releasing,omitempty"`
	// Resetting is set if the host is obeying a poison pill. It proves nothing: the host was running when
	// it wrote this, and the reset may fail.
	Resetting bool              `json:"resetting,omitempty"`
	Left      haven.LeaveReason `json:"left,omitempty"` // why the writer stops on purpose; set only in its final heartbeat
	// PoweringOff is set if the host's shutdown is known to be a power-off, and not a reboot.
	PoweringOff bool `json:"powering_off,omitempty"`
	// Watchdog is the timeout of the armed watchdog, or 0 when none is armed.
	Watchdog time.Duration `json:"watchdog_ns,omitempty"`
	// Lease is set while the host holds a storage lease, and this writer obeys it.
	Lease bool `json:"lease,omitempty"`

	// VMs are the running VMs, sorted by ID. Complete is set if the hypervisor answered and all IDs fit.
	// Otherwise a missing ID means nothing.
	VMs      []haven.VMID `json:"vms"`
	Complete bool         `json:"complete"`
	// Departed identifies the VMs that most recently migrated away from this host.
	Departed haven.Departures `json:"departed,omitzero"`
	// MayDepart is set if a VM in VMs may be migrating away although Departed does not list it.
	MayDepart bool `json:"may_depart,omitempty"`
	// Disks has the disk and firmware checksums of VMs, as far as they fit. Its maps are shared and must not be changed.
	Disks haven.DiskSums `json:"disks,omitzero"`
}

// processRun identifies one run of a writer. Sequence numbers are comparable only within it.
type processRun struct {
	boot        haven.BootID
	state       haven.StateID
	incarnation haven.Incarnation
}

func (b *Heartbeat) processRunID() processRun { return processRun{b.Boot, b.State, b.Incarnation} }

// RawHeartbeat is one undecoded heartbeat record.
type RawHeartbeat struct {
	Host   haven.HostID // owner of the file, object or slot that holds the record
	Writer Writer
	// Slot is the slot number on a block store, from 1: for a read, where the record was
	// found; for a write, the slot that the ledger assigned. 0 means unknown.
	Slot uint16
	Data []byte // RecordSize bytes, or nil if Err is set
	Err  error  // the error from reading this record
}

func formatUUID(b [16]byte) string { return uuid.UUID(b).String() }

// isTextOf reports whether text is the canonical lower-case form of a UUID. It does not allocate, because
// it runs for every VM in every heartbeat.
func isTextOf(u uuid.UUID, text string) bool {
	var buf [36]byte
	canonical, _ := u.AppendText(buf[:0]) // It never fails.
	return string(canonical) == text
}

// parseUUID takes the canonical lower-case form only.
func parseUUID(s string) ([16]byte, bool) {
	u, err := uuid.Parse(s)
	return u, err == nil && isTextOf(u, s)
}
