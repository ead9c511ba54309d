package config

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven"
)

// MaxOtherAddresses is how many addresses a host may have beside its first.
const MaxOtherAddresses = 3

// Addresses returns the addresses at which the host's agent listens, in order of preference.
func (h Host) Addresses() []netip.Addr { return append([]netip.Addr{h.Address}, h.OtherAddresses...) }

// HasAddress reports whether addr is one of Addresses.
func (h Host) HasAddress(addr netip.Addr) bool {
	return addr == h.Address || slices.Contains(h.OtherAddresses, addr)
}

// otherAddresses rejects entries of other_addresses that are already in use. owner maps each host's
// first address to that host; the accepted addresses are added to it.
func (k *checker) otherAddresses(owner map[netip.Addr]haven.HostID) {
	for _, id := range k.c.HostIDs() {
		h := k.c.Hosts[id]
		for i, a := range h.OtherAddresses {
			key := fmt.Sprintf("hosts.%s.other_addresses.%d", id, i)
			switch other, used := owner[a]; {
			case other == id:
				k.reject(fmt.Sprintf("%s is the first address of this host", a), "list only its addresses on other networks", key)
			case used:
				k.reject(fmt.Sprintf("%s is also an address of host %s", a, other), "give each host its own addresses", key)
			case a.IsLoopback() && !h.Address.IsLoopback():
				k.reject(fmt.Sprintf("%s is a loopback address: the other hosts cannot reach %s there", a, id), "write its address on a network that the hosts share", key)
			default:
				owner[a] = id
			}
		}
	}
}
