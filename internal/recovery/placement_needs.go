package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// relistNeedsAfter is the pause before a host that could not list a VM's needs is asked again.
const relistNeedsAfter = 10 * time.Second

// UnlistedDisks returns the disks of a VM whose needs (what it requires of a host) are not in the ledger. A host
// can only check that these paths are readable, not that they are the same files.
func UnlistedDisks(vm *ledger.VM) []string {
	if len(vm.Facts.Needs.Host) > 0 {
		return nil
	}
	return vm.Facts.Needs.Disks
}

// needsOutdated reports whether the owner should list a VM's needs again. A file may be replaced while its VM is
// down, so a list is valid only for one epoch, that is, until the VM is next assigned to a host.
func needsOutdated(vm *ledger.VM) bool {
	if vm.RequirementsEpoch == 0 { // The needs were never listed.
		return true
	}
	return vm.RequirementsEpoch != vm.Epoch && len(vm.Facts.Needs.Host) > 0
}

// lacksFirmwarePlaces reports whether a VM's needs do not say where its UEFI variables and TPM state are. They were
// listed before libvirt had created that state, or at an earlier ledger level.
func lacksFirmwarePlaces(s *ledger.State, vm *ledger.VM) bool {
	isPlace := func(n haven.Need) bool { return n.Kind == haven.NeedFirmwarePlace }
	return s.Level >= ledger.EvidenceLevel && vm.Facts.Needs.FirmwareState && !slices.ContainsFunc(vm.Facts.Needs.Host, isPlace)
}

// shouldRecordNeeds reports whether a freshly fetched list of needs should be committed.
func shouldRecordNeeds(vm *ledger.VM, d Done) bool {
	fresh := d.Facts.Needs
	switch {
	case !fresh.Listed: // Firmware state is replicated even without a list.
		return vm.RequirementsEpoch == 0 && fresh.FirmwareState != vm.Facts.Needs.FirmwareState
	case !mayListNeeds(vm, d.Info):
		return false
	case needsOutdated(vm): // Any fresh list is better than an outdated one.
		return true
	case losesIdentity(vm.Facts.Needs.Host, fresh.Host):
		return false
	case !slices.Equal(fresh.Host, vm.Facts.Needs.Host), !slices.Equal(fresh.Writes, vm.Facts.Needs.Writes):
		return true
	default: // The list may add the networks that an older version left out.
		return networksUnread(vm) && len(fresh.Connected) > 0
	}
}

// losesIdentity reports whether a fresh list cannot identify a disk that the known one does, as when
// the host has lost a mount. The VM still has the same file open, and a failover needs its identity.
func losesIdentity(known, fresh []haven.Need) bool {
	return slices.ContainsFunc(fresh, func(n haven.Need) bool { return n.Unidentified() && identifiedDisk(known, n.Name) >= 0 })
}

// identifiedDisk returns the index of the disk at a path if it has an identity, and otherwise -1.
func identifiedDisk(needs []haven.Need, path string) int {
	return slices.IndexFunc(needs, func(n haven.Need) bool { return n.Kind == haven.NeedDisk && n.Name == path && !n.Unidentified() })
}

// withKnownIdentities returns a fresh list in which the missing disks of an active VM keep their known identities, also
// after a migration or a change of the definition. A disk that exists but that root may not access gets no such
// identity: it may be a newer copy on other storage, and a failover must not fall back to the old one.
func withKnownIdentities(known, fresh haven.VMNeeds, missing []string) haven.VMNeeds {
	fresh.Host, fresh.Writes = slices.Clone(fresh.Host), slices.Clone(fresh.Writes)
	for i, need := range fresh.Host {
		old := identifiedDisk(known.Host, need.Name)
		if !need.Unidentified() || old < 0 || !slices.Contains(missing, need.Name) {
			continue
		}
		fresh.Host[i] = known.Host[old]
		named := func(d haven.WritableDisk) bool { return d.Name == need.Name }
		if to, from := slices.IndexFunc(fresh.Writes, named), slices.IndexFunc(known.Writes, named); to >= 0 && from >= 0 {
			fresh.Writes[to].ID = known.Writes[from].ID
		}
	}
	return fresh
}

// mayListNeeds reports whether a new list would be as good as the one in the ledger. libvirt
// knows backing chains and the firmware that it selected only while the VM is active.
func mayListNeeds(vm *ledger.VM, info haven.VMInfo) bool {
	return vm.RequirementsEpoch == 0 || info.State.Present()
}

// hostsLacking lists the hosts that do not meet some need, or have a storage fault. Usually there are few.
func hostsLacking(in Input) (hosts []haven.HostID) {
	for id, view := range in.Hosts {
		if len(view.UnmetNeeds)+len(view.StorageFaults) > 0 {
			hosts = append(hosts, id)
		}
	}
	return hosts
}

// unmetBy maps each of the hosts that cannot start a VM to the first reason and its remedy.
// The host that ran the VM last is never among them: the VM's local files are there.
func unmetBy(vm *ledger.VM, hosts []haven.HostID, in Input) (lacks map[haven.HostID]string) {
	for _, id := range hosts {
		if id == vm.LastHost {
			continue
		}
		unmet := in.Hosts[id].UnmetNeeds
		for _, need := range vm.Facts.Needs.Host {
			if check, ok := unmet[need]; ok && !need.Optional() {
				if lacks == nil {
					lacks = map[haven.HostID]string{}
				}
				lacks[id] = check.String()
				break
			}
		}
	}
	return lacks
}

// startObstaclesByHost returns, by host, what would keep a VM from starting there now.
func (pl *placer) startObstaclesByHost(s *ledger.State, vm *ledger.VM) map[haven.HostID]string {
	lacks := unmetBy(vm, pl.hostsWithFaults, pl.in)
	if pl.firmwareAvailable(vm) {
		return lacks
	}
	return withFirmware(lacks, s, vm)
}

// firmwareAvailable reports whether a VM's UEFI variables and TPM state could be sent with a start order. If the
// ledger has no usable copy, they can still be fetched from the VM's last host while that host answers.
func (pl *placer) firmwareAvailable(vm *ledger.VM) bool {
	return !vm.LacksFirmware() || (pl.in.Hosts[vm.LastHost].Connected && vm.Firmware.Problem == "")
}

// allowLackingHostsAsLastChoice turns hosts that want.Lacks rules out into last choices, unless they lack something that holds the
// VM's data, such as a disk. At worst the start fails there, and a libvirt hook may provide what is missing.
func (pl *placer) allowLackingHostsAsLastChoice(vm *ledger.VM, want *vmrestart.PlanVM) {
	if !pl.firmwareAvailable(vm) {
		return
	}
	for id := range want.Lacks {
		i := slices.IndexFunc(vm.Facts.Needs.Host, func(n haven.Need) bool {
			_, unmet := pl.in.Hosts[id].UnmetNeeds[n]
			return unmet && n.HoldsData() && !n.Optional()
		})
		if i >= 0 && !vm.ChangedDisksAccepted {
			check := pl.in.Hosts[id].UnmetNeeds[vm.Facts.Needs.Host[i]]
			want.Lacks[id] = check.String()
			if !check.Unmounted && !check.TooShort {
				want.Lacks[id] += fmt.Sprintf(", or if the right disk is at that path now: haven vm retry %s --accept-changed-disks", plain.ShellQuote(vm.Name))
			}
			continue
		}
		if lacksFirmwarePlace(vm, pl.in.Hosts[id]) { // The host would refuse the start.
			continue
		}
		if delete(want.Lacks, id); want.Failed == nil {
			want.Failed = map[haven.HostID]int{}
		}
		want.Failed[id] += ledger.MaxAttempts + 1
	}
}

func lacksFirmwarePlace(vm *ledger.VM, host HostView) bool {
	return slices.ContainsFunc(vm.Facts.Needs.Host, func(n haven.Need) bool {
		_, unmet := host.UnmetNeeds[n]
		return unmet && n.Kind == haven.NeedFirmwarePlace
	})
}

// withFirmware adds all hosts except the VM's last host to lacks, if only that host has the VM's firmware state.
func withFirmware(lacks map[haven.HostID]string, s *ledger.State, vm *ledger.VM) map[haven.HostID]string {
	if !vm.LacksFirmware() {
		return lacks
	}
	if lacks == nil {
		lacks = map[haven.HostID]string{}
	}
	why := FirmwareProblem(vm).String()
	for id := range s.Hosts {
		if id != vm.LastHost {
			lacks[id] = why
		}
	}
	return lacks
}

// FirmwareProblem explains why a VM has no usable copy of its firmware state.
func FirmwareProblem(vm *ledger.VM) haven.NeedCheck {
	c := haven.NeedCheck{Met: haven.No, Problem: fmt.Sprintf("its UEFI variables or TPM state have not been replicated from %s", vm.LastHost)}
	instead := "blank state"
	if len(vm.Firmware.Data) > 0 {
		c.Problem = fmt.Sprintf("the copy of its UEFI variables and TPM state is older than the state on %s", vm.LastHost)
		instead = "the copy of " + vm.Firmware.At.UTC().Format("2006-01-02 15:04 UTC")
	}
	if vm.Firmware.Problem != "" {
		c.Problem += ": " + vm.Firmware.Problem
	}
	c.Fix = fmt.Sprintf("see the log of havend on %s", vm.LastHost)
	if vm.Phase != ledger.PhaseOwned {
		c.Fix = fmt.Sprintf("bring %s back, or start it with %s: haven vm retry %s --accept-firmware-loss", vm.LastHost, instead, plain.ShellQuote(vm.Name))
	}
	return c
}
