package haven

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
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

// isHostID avoids a regular expression, because it runs for every heartbeat that is read.
func isHostID(s string) bool {
	if len(s) == 0 || len(s) > 63 {
		return false
	}
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9':
		case c == '.', c == '-':
			if i == 0 || i == len(s)-1 {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// BootID identifies one boot of a host's kernel (/proc/sys/kernel/random/boot_id). A Proof applies to
// one boot only.
type BootID string

// MaxBootDuration is how long a host may take from power-on to its first heartbeat. The memory test of a
// large server takes minutes.
const MaxBootDuration = 15 * time.Minute

// MaxSelfResetDuration is how long a host may take to reset itself after it has learnt that its storage lease is revoked.
const MaxSelfResetDuration = 90 * time.Second

// StateID is a random ID that is generated with an agent's data directory. An agent that has lost its
// directory returns with a new StateID, and counts as an unknown member.
type StateID string

// Incarnation counts the starts of an agent process on one data directory.
type Incarnation uint64

// Role is a host's function in the cluster.
type Role string

// The roles of a host.
const (
	RoleHypervisor Role = "hypervisor" // runs VMs
	RoleWitness    Role = "witness"    // runs no VMs; votes and observes
)

// Term orders successive masters: first by generation, then by Raft term. The generation increases
// only when an operator bootstraps or restores the ledger.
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

// Older reports whether t precedes u.
func (t Term) Older(u Term) bool { return t.Compare(u) < 0 }

// IsZero reports whether t is unset.
func (t Term) IsZero() bool { return t == Term{} }

// String is generation and term, as in "1.7".
func (t Term) String() string { return fmt.Sprintf("%d.%d", t.Generation, t.Term) }

// LeaveReason is the reason that an agent announces when it stops on purpose.
type LeaveReason string

// The reasons to leave.
const (
	LeaveNone      LeaveReason = ""              // no departure was announced
	LeaveStopped   LeaveReason = "agent-stopped" // the agent was stopped; the host and its VMs keep running
	LeaveShutdown  LeaveReason = "host-shutdown" // the host is shutting down cleanly
	LeaveUninstall LeaveReason = "uninstalled"   // the agent was removed from the host
)

// HostLoad is a host's capacity and usage, for placing VMs.
type HostLoad struct {
	MemoryMiB     uint64 `json:"memory_mib"`      // physical memory
	MemoryFreeMiB uint64 `json:"memory_free_mib"` // not allocated to any active VM
	CPUs          int    `json:"cpus"`            // logical processors
	VCPUsRunning  int    `json:"vcpus_running"`   // virtual processors of the active VMs
	// BusyPercent is the one-minute load per processor, capped at 100. It is 0 if unknown.
	BusyPercent int `json:"busy_percent,omitempty"`
	// HugePagesMiB is the part of MemoryMiB that the kernel keeps as huge pages, and HugePagesFreeMiB what the
	// active VMs leave of it. MemoryFreeMiB includes that, but a VM without huge pages cannot use it.
	HugePagesMiB     uint64 `json:"huge_pages_mib,omitempty"`
	HugePagesFreeMiB uint64 `json:"huge_pages_free_mib,omitempty"`
}

// Watchdog is the guarantee that a host gives about its armed watchdog: the host is reset at most
// Bound after its last liveness event. The zero value guarantees nothing.
//
// A liveness event is either a report acknowledged by a master that has verified its leadership, or a
// completed heartbeat write to one of Stores. It is dated at the start of the send or write.
type Watchdog struct {
	// Bound is the maximum time from the last liveness event to the reset, including the device's own
	// timeout. It is 0 if no watchdog is armed.
	Bound time.Duration `json:"bound_ns,omitempty"`
	// Stores are the identities of the stores whose writes count, sorted.
	Stores []string `json:"stores,omitempty"`
}

// Armed reports whether the host guarantees a reset.
func (w Watchdog) Armed() bool { return w.Bound > 0 }

// Equal reports whether w and o give the same guarantee.
func (w Watchdog) Equal(o Watchdog) bool {
	return w.Bound == o.Bound && slices.Equal(w.Stores, o.Stores)
}

// Lease is the guarantee that a host gives about its storage lease: Term after its last liveness event, its
// kernel sends no NFS traffic and no frame of a protected VM. The events are those of a [Watchdog]. The zero value
// guarantees nothing.
type Lease struct {
	// Serial numbers the leases of one boot, from 1. A lease never changes.
	Serial uint64        `json:"serial,omitempty"`
	Term   time.Duration `json:"term_ns,omitempty"`
	// Stores are the identities of the stores whose writes count, sorted.
	Stores []string `json:"stores,omitempty"`
}

// Exists reports whether l is a lease, and not the zero value.
func (l Lease) Exists() bool { return l.Serial != 0 }

// Equal reports whether l and o are the same lease.
func (l Lease) Equal(o Lease) bool {
	return l.Serial == o.Serial && l.Term == o.Term && slices.Equal(l.Stores, o.Stores)
}

// Departures lists the VMs that recently migrated away from a host or are doing so, newest first. A
// host that is cut off reports them in its heartbeats, because they may be running outside the cluster
// when it fails (P1). To save space, each entry is the CRC-32 of a VM's ID; 0 marks a free entry.
//
// The list also has an entry for each arrival by one of Haven's migrations. An arrival removes the VM's earlier
// departure, so it dates the next one without any clock.
type Departures [8]uint32

func departureOf(id VMID) uint32 { return max(1, crc32.ChecksumIEEE([]byte(id))) }

// Has reports whether the VM is listed. The rate of false positives is about one in 500 million.
func (d Departures) Has(id VMID) bool { return d[0] != 0 && slices.Contains(d[:], departureOf(id)) }

// arrivalKey stands in the list for the arrival of a VM by the migration with this number in the ledger.
func arrivalKey(id VMID, migration int) VMID { return id + VMID("/"+strconv.Itoa(migration)) }

// WithArrival returns d after a VM has arrived by one of Haven's migrations.
func (d Departures) WithArrival(id VMID, migration int) Departures {
	key := arrivalKey(id, migration)
	return d.Without(id, key).with(key)
}

// HasArrival reports whether the VM arrived by this migration. If it is listed too, it has left again since.
func (d Departures) HasArrival(id VMID, migration int) bool { return d.Has(arrivalKey(id, migration)) }

// LeftBefore reports whether the VM's departure is known to be older than this migration.
func (d Departures) LeftBefore(id VMID, migration int) bool {
	arrivalMayBeEvicted := d.MayHaveEvictedBefore(id)
	return d.Has(id) && !d.HasArrival(id, migration) && !arrivalMayBeEvicted
}

// MayHaveEvictedBefore reports whether the list is full and the VM is its oldest entry. Whatever happened just before
// that departure is then no longer listed.
func (d Departures) MayHaveEvictedBefore(id VMID) bool { return d[len(d)-1] == departureOf(id) }

// Full reports whether the next entry would evict the oldest.
func (d Departures) Full() bool { return d[len(d)-1] != 0 }

// OlderThan returns the entries that are older than a VM's departure, or none if the VM is not listed.
func (d Departures) OlderThan(id VMID) (older Departures) {
	if i := slices.Index(d[:], departureOf(id)); i >= 0 {
		copy(older[:], d[i+1:])
	}
	return older
}

// with returns d with a new first entry. The oldest entry of a full list is evicted.
func (d Departures) with(id VMID) Departures {
	copy(d[1:], d[:])
	d[0] = departureOf(id)
	return d
}

// Without returns d with the given VMs removed.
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

// After returns d updated for a change of the host's inventory. A VM stays listed until it is active
// on this host again or was stopped here. The inventory alone would not do: a migration may remove the
// definition, and a restarted libvirt forgets why a VM is off.
func (d Departures) After(before, now Inventory) Departures {
	for i := range now.VMs {
		vm := &now.VMs[i]
		class := vm.StateClass()
		leaves, left := vm.migratingAway(), class == ClassMoved
		switch {
		case leaves || left:
			// A VM that left at an unknown time must not evict a recent departure.
			if !d.Has(vm.ID) && (leaves || d[len(d)-1] == 0 || before.Has(vm.ID) == Yes) {
				d = d.with(vm.ID)
			}
		case class != ClassUnknown && class != ClassFailed:
			d = d.Without(vm.ID)
		}
	}
	return d
}

// Misses reports whether inv has a VM that may be migrating away but is not listed, because the list
// is full or the VM's state is unknown.
func (d Departures) Misses(inv Inventory) bool {
	return slices.ContainsFunc(inv.VMs, func(vm VMInfo) bool {
		return (vm.migratingAway() || vm.StateClass() == ClassUnknown) && !d.Has(vm.ID)
	})
}

func (i VMInfo) migratingAway() bool { return i.StateClass() == ClassMoving && i.State != VMIncoming }
