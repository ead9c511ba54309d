package storagebeat

import (
	"hash/crc32"

	haven "github.com/haven-ha/haven"
)

// Machine identifies the machine that wrote a heartbeat, by checksums of its system UUID and of its
// agent's state ID. Each is 0 if the writer does not know it.
type Machine struct {
	UUID  uint32 `json:"uuid,omitempty"`
	State uint32 `json:"state,omitempty"`
}

// MachineOf returns the identity of a machine. Either argument may be empty.
func MachineOf(uuid string, state haven.StateID) Machine {
	return Machine{UUID: crc32.ChecksumIEEE([]byte(uuid)), State: crc32.ChecksumIEEE([]byte(state))}
}

// Same reports whether both are one machine. The system UUID decides if both have one, because it
// survives a reinstallation and is not copied with a disk.
func (m Machine) Same(o Machine) haven.Tri {
	switch {
	case m.UUID != 0 && o.UUID != 0:
		return haven.TriOf(m.UUID == o.UUID)
	case m.State != 0 && o.State != 0:
		return haven.TriOf(m.State == o.State)
	}
	return haven.Unknown
}
