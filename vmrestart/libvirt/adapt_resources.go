package libvirt

import (
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

// The kinds of need that ResourceNeeds lists. Agents exchange them, so their names and values keep their meaning.
const (
	// NeedListenAddress is an address on which QEMU listens.
	NeedListenAddress haven.NeedKind = "listen-address"
	// NeedFreePort is a TCP port on which QEMU listens. Value is the address.
	NeedFreePort haven.NeedKind = "free-port"
	// NeedFreeTap is the name of a network device that libvirt creates.
	NeedFreeTap haven.NeedKind = "free-tap"
	// NeedHostCPUs and NeedHostNodes are the sets of CPUs and NUMA nodes to which the VM is pinned.
	NeedHostCPUs  haven.NeedKind = "host-cpus"
	NeedHostNodes haven.NeedKind = "host-nodes"
)

// ResourceNeeds lists the host resources that a definition uses, and that a start would adapt to its host.
func ResourceNeeds(xml string) ([]haven.Need, error) {
	var resources resourceRecorder
	if _, _, err := adapt(xml, Adaptation{}, &resources); err != nil {
		return nil, err
	}
	return resources.needs, nil
}

// HasAddress reports whether QEMU can listen on an address of this host. A host name is assumed to work.
func (c *Client) HasAddress(address string) bool { return (&startHost{c: c}).hasAddress(address) }

// HasCPUs reports whether all CPUs of a set, such as "0-3,^2", are online on this host.
func (c *Client) HasCPUs(set string) bool { return (&startHost{c: c}).hasCPUs(set) }

// HasNodes reports whether all NUMA nodes of a set are online on this host.
func (c *Client) HasNodes(set string) bool { return (&startHost{c: c}).hasNodes(set) }

// resourceRecorder collects a VM's host resources as needs. It is passed to adapt in place of a
// real host: it records each resource that adapt asks about, and answers that it is available.
type resourceRecorder struct{ needs []haven.Need }

// add records a need once. It always returns true, which adapt reads as "available".
func (r *resourceRecorder) add(kind haven.NeedKind, name, value string) bool {
	if need := (haven.Need{Kind: kind, Name: name, Value: value}); !slices.Contains(r.needs, need) {
		r.needs = append(r.needs, need)
	}
	return true
}

func (r *resourceRecorder) hasAddress(address string) bool {
	return r.add(NeedListenAddress, address, "")
}

func (r *resourceRecorder) takePort(address string, port int) bool {
	return r.add(NeedFreePort, strconv.Itoa(port), address)
}

func (r *resourceRecorder) takeTap(name string) bool {
	// The target's libvirt replaces names with these prefixes.
	generated := slices.ContainsFunc([]string{"vnet", "macvtap", "macvlan"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	return generated || r.add(NeedFreeTap, name, "")
}

func (r *resourceRecorder) hasCPUs(set string) bool { return r.add(NeedHostCPUs, set, "") }

func (r *resourceRecorder) hasNodes(set string) bool { return r.add(NeedHostNodes, set, "") }

// takeCID records nothing: the only test of a vsock CID is to take it.
func (*resourceRecorder) takeCID(string) bool { return true }

func (*resourceRecorder) freePort(string) int { return 0 }

func (*resourceRecorder) volumePath(_, _ string) string { return "" }
