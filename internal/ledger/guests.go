package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
)

// MaxGuestsBytes limits one host's list, so that it fits into one log entry.
const MaxGuestsBytes = 256 << 10

// Guest is a VM of a cloud manager. Haven does not protect it, but writes to its disks show
// that its host is alive, and any master must be able to look for them.
type Guest struct {
	VM haven.VMID `json:"vm"`
	// SHA is the digest of the definition that Disks were read from.
	SHA   string      `json:"sha"`
	Disks []GuestDisk `json:"disks,omitempty"`
}

// GuestDisk is a disk that a guest writes to. The fields are those of diskwatch.Disk.
type GuestDisk struct {
	Path  string `json:"path,omitempty"`
	Layer bool   `json:"layer,omitempty"`
	Blind string `json:"blind,omitempty"`
}

// Size returns about how many bytes the guest takes in a log entry.
func (g Guest) Size() int {
	n := len(g.VM) + len(g.SHA) + 32
	for _, d := range g.Disks {
		n += len(d.Path) + len(d.Blind) + 40
	}
	return n
}

// SetGuests replaces the list of the cloud managers' guests that run on a host.
type SetGuests struct {
	Host   haven.HostID `json:"host"`
	Boot   haven.BootID `json:"boot"`
	Guests []Guest      `json:"guests,omitempty"`
}

func (SetGuests) kind() string { return "set-guests" }
func (SetGuests) since() int   { return guestsLevel }

func (c SetGuests) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	size := 0
	for _, g := range c.Guests {
		size += g.Size()
	}
	if size > MaxGuestsBytes {
		return reject("the guests of host %s take %d bytes, at most %d are kept", c.Host, size, MaxGuestsBytes)
	}
	s.Hosts[c.Host].Guests = slices.Clone(c.Guests)
	return nil
}
