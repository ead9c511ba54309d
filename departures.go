package haven

import (
	"hash/crc32"
	"slices"
)

// Departures name the VMs that a migration took off a host last, or is taking, the latest
// first. A host that is cut off tells them in its beats: they may run outside the cluster when
// it dies (P1). There is little room in a beat, so each is a CRC-32 of its id; 0 is none.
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
// room, or the VM manager does not tell how it stands.
func (d Departures) Misses(inv Inventory) bool {
	return slices.ContainsFunc(inv.VMs, func(vm VMInfo) bool {
		return (vm.leaves() || vm.Standing() == StandingUnknown) && !d.Has(vm.ID)
	})
}

func (i VMInfo) leaves() bool { return i.Standing() == StandingMoving && i.State != VMIncoming }
