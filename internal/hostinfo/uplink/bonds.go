package uplink

import (
	"strconv"
	"strings"
	"syscall"

	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
)

// Bond is a bond of the kernel, with its members.
type Bond struct {
	Name          string
	Working, Down []string
}

// Bonds returns the bonds that are administratively up. A member whose state is unknown counts as working.
func (r *Reader) Bonds() (bonds []Bond) {
	for name := range strings.FieldsSeq(r.readAttribute("", "bonding_masters")) {
		if flags, _ := strconv.ParseUint(r.readAttribute(name, "flags"), 0, 32); flags&syscall.IFF_UP == 0 {
			continue
		}
		bond := Bond{Name: name}
		for member := range strings.FieldsSeq(r.readAttribute(name, "bonding/slaves")) {
			// Without link monitoring only the carrier shows a fault, and with ARP monitoring perhaps only the status.
			carrier, _ := r.carrier(member)
			if carrier == guestnet.CarrierDown || r.readAttribute(member, "bonding_slave/mii_status") == "down" {
				bond.Down = append(bond.Down, member)
			} else {
				bond.Working = append(bond.Working, member)
			}
		}
		bonds = append(bonds, bond)
	}
	return bonds
}
