package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// StorageDevice is a device of a host's fencing.storage.
type StorageDevice struct {
	Name string
	// Target identifies what the device acts on and covers. A verification counts only for its target.
	Target string
	Covers haven.Coverage
	// Timeout is how long one of its commands may take.
	Timeout time.Duration
	// OnAtBoot is set if only the host itself can restore its access, and does so when it boots.
	OnAtBoot bool
}

func (c *Config) storageNames(host haven.HostID) (names []string) {
	for _, d := range c.Hosts[host].Storage {
		names = append(names, d.Name)
	}
	return names
}

// storageTarget returns the target of a host's device, or "" if it is not configured.
func (c *Config) storageTarget(host haven.HostID, name string) string {
	for _, d := range c.Hosts[host].Storage {
		if d.Name == name {
			return d.Target
		}
	}
	return ""
}

// cutTimeout returns the longest timeout of a host's storage devices. An abandoned command may take effect for
// that long.
func (c *Config) cutTimeout(host haven.HostID) (longest time.Duration) {
	for _, d := range c.Hosts[host].Storage {
		longest = max(longest, d.Timeout)
	}
	return longest
}

// devicesCovering returns the devices that must cut a VM's host off for the VM to be fenced, or why none
// can. If several devices cover a disk, all are needed: each may close only one of its paths.
func (c *Config) devicesCovering(vm *ledger.VM) (devices []string, why string) {
	targets := c.WriteTargets(vm)
	if len(targets) == 0 {
		return nil, "it has no writable disk, so storage fencing would not stop it"
	}
	for _, t := range targets {
		before := len(devices)
		for _, d := range c.Hosts[vm.Owner].Storage {
			if d.Covers.Includes(t) {
				devices = append(devices, d.Name)
			}
		}
		if len(devices) == before {
			return nil, fmt.Sprintf("it writes to %s, which no device of fencing.storage covers", t)
		}
	}
	slices.Sort(devices)
	return slices.Compact(devices), ""
}

// mayCover reports whether a host's device covers a disk of a VM, or is no longer configured.
func (c *Config) mayCover(host haven.HostID, device string, vm *ledger.VM) bool {
	i := slices.IndexFunc(c.Hosts[host].Storage, func(d StorageDevice) bool { return d.Name == device })
	return i < 0 || slices.ContainsFunc(c.WriteTargets(vm), c.Hosts[host].Storage[i].Covers.Includes)
}

// fenceable returns the devices that together fence a VM, or why the VM is not fenced. off reports whether a
// device has cut the VM's host off.
func (sc *stepContext) fenceable(vm *ledger.VM, off func(device string) bool) (devices []string, why string) {
	if why := vm.WhyNotFenceable(); why != "" {
		return nil, why
	}
	view := sc.in.Hosts[vm.Owner]
	info, listed := view.LastInventory().Find(vm.ID)
	otherDefinition := info.DefinitionSHA != "" && info.DefinitionSHA != vm.Definition.SHA
	switch {
	case view.CurrentInventory().Has(vm.ID) == haven.No:
		return nil, "it has ended on its host"
	case listed && info.State.Present() && otherDefinition:
		return nil, "its definition changed, and its present disks are not recorded yet"
	}
	devices, why = sc.cfg.devicesCovering(vm)
	if why != "" {
		return nil, why
	}
	if i := slices.IndexFunc(devices, func(name string) bool { return !off(name) }); i >= 0 {
		return nil, fmt.Sprintf("storage fencing through %s is not verified", devices[i])
	}
	return devices, ""
}

// protectedOn lists the protected VMs that a host runs or was ordered to start.
func protectedOn(s *ledger.State, h *ledger.Host) (all []*ledger.VM) {
	for _, vm := range s.VMs {
		inThisBoot := vm.Owner == h.ID && vm.OwnerBoot == h.Boot
		if inThisBoot && vm.RunsOrStarts() && !vm.Unprotected {
			all = append(all, vm)
		}
	}
	slices.SortFunc(all, func(a, b *ledger.VM) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return all
}

// cutMayWork reports whether a device has not failed in a host's current cut.
func cutMayWork(h *ledger.Host, device string) bool {
	if !h.Cut.InForce(h.Boot) {
		return true
	}
	d := h.Cut.Device(device)
	return d != nil && d.Problem == ""
}

// cutSuffices reports whether a storage cut has freed all VMs of a host, or can be expected to.
func (sc *stepContext) cutSuffices(s *ledger.State, h *ledger.Host) bool {
	if len(sc.cfg.Hosts[h.ID].Storage) == 0 || sc.hasGuests(h) {
		return false
	}
	return !slices.ContainsFunc(protectedOn(s, h), func(vm *ledger.VM) bool {
		_, why := sc.fenceable(vm, func(name string) bool { return cutMayWork(h, name) })
		return why != ""
	})
}

// cutFinished reports whether a storage cut has left no protected VM on a host.
func cutFinished(s *ledger.State, h *ledger.Host) bool {
	verified := func(d ledger.CutDevice) bool { return d.Verified }
	return h.Cut.InForce(h.Boot) && slices.ContainsFunc(h.Cut.Devices, verified) && len(protectedOn(s, h)) == 0
}

// cutHold returns what forbids a storage cut now. The limits are those of a power-off (P6).
func (fc *fencer) cutHold(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) haven.Hold {
	if hold := fc.policyHold(s, h, view); hold.Reason != "" {
		return hold
	}
	return fc.limitHold(s, in, view)
}

// leftToCut reports whether storage fencing makes further power-off attempts unnecessary. If so, it sets the
// incident's hold to whatever blocks the storage fencing, or clears it. hold is what blocks a power-off.
func (fc *fencer) leftToCut(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView, hold haven.Hold) bool {
	triedOrBlocked := len(in.Attempts) > 0 || hold.Reason != "" // A possible power-off gets one attempt, even after a cut.
	switch {
	case cutFinished(s, h) && !fc.hasGuests(h) && triedOrBlocked:
		fc.holdIncident(in, haven.Hold{})
	case (hold.Reason == haven.HoldNoDevice || hold.Reason == haven.HoldIdentity) && fc.cutSuffices(s, h):
		fc.holdIncident(in, fc.cutHold(s, h, in, view))
	default:
		return false
	}
	return true
}
