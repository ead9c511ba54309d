package haven

import (
	"fmt"
	"hash/crc32"
	"slices"
	"time"
)

// HostID is the configured name of a host: a key of the hosts section of the
// configuration file. It never changes while the host is in the cluster.
type HostID string

// ParseHostID checks that s is a lower-case DNS name of at most 63 bytes.
func ParseHostID(s string) (HostID, error) {
	if !isHostID(s) {
		return "", fmt.Errorf("host name %q: want 1 to 63 of a-z, 0-9, '.' and '-', starting and ending with a letter or digit", s)
	}
	return HostID(s), nil
}

// isHostID is called for every heartbeat that is read, and so does without a regular expression.
func isHostID(s string) bool {
	if len(s) == 0 || len(s) > 63 {
		return false
	}
	for i := range len(s) {
		c, inside := s[i], i > 0 && i < len(s)-1
		good := c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || inside && (c == '.' || c == '-')
		if !good {
			return false
		}
	}
	return true
}

// BootID names one boot of one host's kernel (/proc/sys/kernel/random/boot_id).
// A proof of death is bound to a boot: it says nothing about the next one.
type BootID string

// StateID is drawn at random when an agent's data directory is created. An
// agent that lost its directory comes back with another one and is an unknown member.
type StateID string

// Incarnation counts the starts of an agent process on one data directory.
type Incarnation uint64

// Role says what a host is for.
type Role string

// The roles of a host.
const (
	RoleHypervisor Role = "hypervisor" // runs VMs
	RoleWitness    Role = "witness"    // runs no VMs; votes and observes
)

// Term orders masters. Raft terms compare within a generation; a generation is
// raised only by a named operator who bootstraps or restores the ledger.
type Term struct {
	Generation uint64 `json:"generation"`
	Term       uint64 `json:"term"`
}

// Compare returns -1, 0 or +1 when t is older than, the same as, or newer than u.
func (t Term) Compare(u Term) int {
	switch {
	case t.Generation != u.Generation:
		if t.Generation < u.Generation {
			return -1
		}
		return 1
	case t.Term != u.Term:
		if t.Term < u.Term {
			return -1
		}
		return 1
	}
	return 0
}

// Older says whether t was superseded by u.
func (t Term) Older(u Term) bool { return t.Compare(u) < 0 }

// IsZero says whether t is no term at all.
func (t Term) IsZero() bool { return t == Term{} }

// String is generation and term, as in "1.7".
func (t Term) String() string { return fmt.Sprintf("%d.%d", t.Generation, t.Term) }

// LeaveReason is what an agent said when it left on purpose.
type LeaveReason string

// The reasons to leave.
const (
	LeaveNone      LeaveReason = ""              // it did not say; perhaps it did not leave
	LeaveStopped   LeaveReason = "agent-stopped" // the agent was stopped; the host and its VMs run on
	LeaveShutdown  LeaveReason = "host-shutdown" // the whole host is going down in good order
	LeaveUninstall LeaveReason = "uninstalled"   // the agent was removed from the host
)

// HostLoad is what a host has and uses, for placement.
type HostLoad struct {
	MemoryMiB     uint64 `json:"memory_mib"`      // physical memory
	MemoryFreeMiB uint64 `json:"memory_free_mib"` // not promised to any VM that is there
	CPUs          int    `json:"cpus"`            // logical processors
	VCPUsRunning  int    `json:"vcpus_running"`   // virtual processors of the VMs that are there
	// BusyPercent is the load of the last minute for each processor, up to 100; 0 when it is not known.
	BusyPercent int `json:"busy_percent,omitempty"`
}

// Watchdog is what a host promises about its armed watchdog: when it has shown
// no life for Bound, the watchdog has reset it. Life is a report that a verified
// master acknowledged, counted from its sending, or a completed write of a heartbeat to
// one of Stores, counted from its start. The zero value promises nothing.
type Watchdog struct {
	// Bound spans everything from the last life to the reset, the watchdog's own
	// timeout included. 0: no watchdog is armed.
	Bound time.Duration `json:"bound_ns,omitempty"`
	// Stores are the identities of the stores whose writes count, sorted.
	Stores []string `json:"stores,omitempty"`
}

// Armed says whether anything is promised.
func (w Watchdog) Armed() bool { return w.Bound > 0 }

// Equal says whether two promises are the same.
func (w Watchdog) Equal(o Watchdog) bool {
	return w.Bound == o.Bound && slices.Equal(w.Stores, o.Stores)
}

// Departures name the VMs that a migration took off a host last, or is taking, the latest
// first. A host that is cut off reports them in its heartbeats: they may run outside the cluster when
// it dies (P1). There is little room in a heartbeat, so each is a CRC-32 of its id; 0 is none.
type Departures [8]uint32

func departureOf(id VMID) uint32 { return max(1, crc32.ChecksumIEEE([]byte(id))) }

// Has says whether a VM is among them. It errs about one in 500 million, to the side of yes.
func (d Departures) Has(id VMID) bool { return d[0] != 0 && slices.Contains(d[:], departureOf(id)) }

// Without leaves VMs out.
func (d Departures) Without(ids ...VMID) Departures {
	for _, id := range ids {
		if d.Has(id) {
			i := slices.Index(d[:], departureOf(id))
			copy(d[i:], d[i+1:])
			d[len(d)-1] = 0
		}
	}
	return d
}

// After are the departures once a host's inventory went from one to another. A VM stays
// among them until it is there again or was stopped there: a migration may take its
// definition along, and a VM manager that is restarted forgets why it is off.
func (d Departures) After(before, now Inventory) Departures {
	for i := range now.VMs {
		vm := &now.VMs[i]
		standing := vm.Standing()
		leaves, left := vm.leaves(), standing == StandingMoved
		switch {
		case leaves || left:
			// One that left at some time does not push out one that is known to have just left.
			if !d.Has(vm.ID) && (leaves || d[len(d)-1] == 0 || before.Has(vm.ID) == Yes) {
				copy(d[1:], d[:])
				d[0] = departureOf(vm.ID)
			}
		case standing != StandingUnknown && standing != StandingFailed:
			d = d.Without(vm.ID)
		}
	}
	return d
}

// Misses says whether a VM of an inventory may be leaving and is not among them: there was no
// room, or the VM manager does not report its state.
func (d Departures) Misses(inv Inventory) bool {
	return slices.ContainsFunc(inv.VMs, func(vm VMInfo) bool {
		return (vm.leaves() || vm.Standing() == StandingUnknown) && !d.Has(vm.ID)
	})
}

func (i VMInfo) leaves() bool { return i.Standing() == StandingMoving && i.State != VMIncoming }
