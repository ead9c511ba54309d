package libvirt

import (
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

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
	return r.add(needListenAddress, address, "")
}

func (r *resourceRecorder) takePort(address string, port int) bool {
	return r.add(needFreePort, strconv.Itoa(port), address)
}

func (r *resourceRecorder) takeTap(name string) bool {
	// The target's libvirt replaces names with these prefixes.
	generated := slices.ContainsFunc([]string{"vnet", "macvtap", "macvlan"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	return generated || r.add(needFreeTap, name, "")
}

func (r *resourceRecorder) hasCPUs(set string) bool { return r.add(needHostCPUs, set, "") }

func (r *resourceRecorder) hasNodes(set string) bool { return r.add(needHostNodes, set, "") }

// takeCID records nothing: the only test of a vsock CID is to take it.
func (*resourceRecorder) takeCID(string) bool { return true }

func (*resourceRecorder) freePort(string) int { return 0 }

func (*resourceRecorder) volumePath(_, _ string) string { return "" }
