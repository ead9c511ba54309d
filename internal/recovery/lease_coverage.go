package recovery

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// minLeaseVoters is how many machines must vote. A store cannot vote through closed gates, so two hosts could
// elect no master to open them.
const minLeaseVoters = 3

// LeaseFacts are what decides about storage leases besides the ledger and the recovery's input.
type LeaseFacts struct {
	Voters []haven.HostID
	// NextHops is as in Facts.
	NextHops map[haven.HostID]NextHops
}

// LeaseObstacles returns, for each hypervisor that must not hold a storage lease, the reason. It calls the host
// "it". A host that ignores this gives no false proof, because a revocation checks the VMs again.
func LeaseObstacles(s *ledger.State, in Input, cfg Config, f LeaseFacts) map[haven.HostID]string {
	sc := newStepContext(cfg)
	sc.in, sc.now = in, in.Now
	general, survey := whyNoLeases(s, in, f), lockrelease.SurveyOf(s)
	vms := map[haven.HostID][]*ledger.VM{}
	for _, vm := range s.VMs {
		for _, id := range hostsRunning(vm) {
			vms[id] = append(vms[id], vm)
		}
	}
	obstacles := map[haven.HostID]string{}
	for id, h := range s.Hosts {
		why := general
		if why == "" {
			why = sc.whyNotCovered(h, vms[id], survey)
		}
		if why == "" {
			why = whyNoSender(s, h, f.Voters, survey)
		}
		if why != "" && h.Role != haven.RoleWitness {
			obstacles[id] = why
		}
	}
	return obstacles
}

// hostsRunning returns the hosts that run a protected VM, or are about to.
func hostsRunning(vm *ledger.VM) []haven.HostID {
	if vm.Unprotected || !vm.RunsOrStarts() {
		return nil
	}
	if m := vm.OpenMigration(); m != nil {
		return []haven.HostID{m.From, m.To}
	}
	return []haven.HostID{vm.Owner}
}

// TooFewVotersForLease is why the hosts of a cluster of two have no lease.
const TooFewVotersForLease = "fewer than three machines vote"

// whyNoLeases returns why no host of the cluster may hold a lease, or "".
func whyNoLeases(s *ledger.State, in Input, f LeaseFacts) string {
	if len(f.Voters) < minLeaseVoters {
		return TooFewVotersForLease
	}
	hops := slices.Collect(maps.Values(f.NextHops))
	for _, id := range s.HostIDs() {
		if router := RouterToVoter(in.Hosts[id].LastInventory(), hops...); router != "" {
			return WhyRouterForbidsLease(router)
		}
	}
	return ""
}

// WhyRouterForbidsLease returns why a host has no lease if a VM of this name is its next hop to a voter.
func WhyRouterForbidsLease(vm string) string {
	return fmt.Sprintf("the path to a voter leads through the VM %s, which a lease could cut off", vm)
}

// RouterToVoter returns the name of a VM in an inventory that is a next hop to a voter, or "".
func RouterToVoter(inv haven.Inventory, hops ...NextHops) string {
	var macs []string
	for _, h := range hops {
		for to, addresses := range h {
			if to.Store == "" && to.Device == "" {
				macs = append(macs, addresses...)
			}
		}
	}
	isHop := func(mac string) bool { return slices.Contains(macs, mac) }
	for i := range inv.VMs {
		if vm := &inv.VMs[i]; vm.State.Present() && slices.ContainsFunc(strings.Fields(vm.MACs), isHop) {
			return vm.Name
		}
	}
	return ""
}

// whyNoSender returns why no other voter could end the NFS sessions of h now, or "".
func whyNoSender(s *ledger.State, h *ledger.Host, voters []haven.HostID, survey lockrelease.Survey) string {
	unreleasable := survey.WhyNotReleasable(h)
	for _, m := range h.CurrentLockTests().Mounts {
		senders := lockrelease.Senders(s, voters, h, ledger.ReleasedClient{Server: m.Server, Owner: m.Owner})
		if unreleasable[m.Point] == "" && len(senders) == 0 {
			return "no other voter reaches its NFS server at " + m.Server
		}
	}
	return ""
}

// whyLeaseFallsShort returns why an expired lease would not stop everything that a host may run, or "".
func (sc *stepContext) whyLeaseFallsShort(s *ledger.State, h *ledger.Host) string {
	listed := map[haven.VMID]bool{}
	for id := range sc.known(h).LastListed() {
		listed[id] = true
	}
	var vms []*ledger.VM
	for _, vm := range s.VMs {
		arriving := vm.MigratesByHand() || s.ClaimOn(vm.ID).Host == h.ID
		mayHave := listed[vm.ID] || arriving || slices.Contains(hostsRunning(vm), h.ID)
		if mayHave && !vm.Unprotected {
			vms = append(vms, vm)
		}
	}
	if why := sc.whyNotCovered(h, vms, lockrelease.SurveyOf(s)); why != "" {
		return why
	}
	if i := slices.IndexFunc(vms, func(vm *ledger.VM) bool { return sc.mayHaveOtherDisks(h, vm) }); i >= 0 {
		return fmt.Sprintf("its VM %s has changed, and its present disks are not recorded", vms[i].Name)
	}
	if i := slices.IndexFunc(vms, sc.in.Hosts[h.ID].mayNotFilter); i >= 0 {
		return fmt.Sprintf("it may not have learned that its VM %s is protected, and would then still pass that VM's network traffic", vms[i].Name)
	}
	return ""
}

// mayNotFilter reports whether the host may have missed that a VM became protected. It knows of a VM that came by an
// order or a migration from the start guard's list.
func (v HostView) mayNotFilter(vm *ledger.VM) bool {
	ordered := slices.ContainsFunc(v.LastOrders(), func(o haven.OrderReport) bool { return o.VM == vm.ID })
	return slices.Contains(v.Lease.Unfiltered, vm.ID) && !ordered && vm.Migration == nil
}

// mayHaveOtherDisks reports whether a host's last report or heartbeat shows a VM that differs from the ledger's
// definition.
func (sc *stepContext) mayHaveOtherDisks(h *ledger.Host, vm *ledger.VM) bool {
	info, listed := sc.in.Hosts[h.ID].LastInventory().Find(vm.ID)
	otherDefinition := info.DefinitionSHA != "" && info.DefinitionSHA != vm.Definition.SHA
	if listed && info.State.Present() && otherDefinition {
		return true
	}
	sums := sc.in.DiskSums[HostBoot{h.ID, h.Boot}]
	return vm.Revision.Outdated || vm.DisksChanged(ledger.SeenDisks{Host: h.ID, Boot: h.Boot, Uptime: sums.Uptime, Sum: sums.VMs[vm.ID]})
}

// whyNotCovered returns why a lease of h would not stop these VMs, or "". It sorts vms.
func (sc *stepContext) whyNotCovered(h *ledger.Host, vms []*ledger.VM, survey lockrelease.Survey) string {
	view := sc.in.Hosts[h.ID]
	managed := func(info haven.VMInfo) bool { return info.Manager != "" && info.State.Present() }
	switch {
	case !sc.cfg.ReleasesNFSLocks:
		return "restart.release_nfs_locks is off"
	case view.Managed || len(h.Guests) > 0 || slices.ContainsFunc(view.LastInventory().VMs, managed):
		return "a cloud manager runs guests on it"
	}
	slices.SortFunc(vms, func(a, b *ledger.VM) int { return strings.Compare(a.Name, b.Name) })
	mounts := survey.WhyNotReleasable(h)
	for _, vm := range vms {
		if sc.cfg.LacksTap != nil && sc.cfg.LacksTap(vm) {
			return fmt.Sprintf("its VM %s has a network interface that is not on a bridge, and cannot be filtered", vm.Name)
		}
		for _, target := range sc.cfg.WriteTargets(vm) {
			if why := whyNotGated(vm, target, h.CurrentLockTests(), mounts); why != "" {
				return fmt.Sprintf("its VM %s writes to %s, %s", vm.Name, target, why)
			}
		}
	}
	return ""
}

// whyNotGated returns why a lease would not stop a VM's writes to one target, or "". mounts is the result of
// Survey.WhyNotReleasable for the same tests.
func whyNotGated(vm *ledger.VM, target haven.WriteTarget, tests ledger.LockTests, mounts map[string]string) string {
	if !isOnNFS(vm, target.Path) {
		return "which is not known to be on NFS"
	}
	points := mountPointsOf(target.Path, tests)
	if len(points) == 0 {
		return "whose NFS mount it has not tested yet"
	}
	for _, point := range points {
		if why := mounts[point]; why != "" {
			return fmt.Sprintf("and Haven cannot end its NFS sessions for %s: %s", point, why)
		}
	}
	return ""
}

// isOnNFS reports whether the VM's host found a file on NFS, after following symbolic links.
func isOnNFS(vm *ledger.VM, file string) bool {
	return file != "" && slices.ContainsFunc(vm.Facts.Needs.Host, func(n haven.Need) bool {
		id, _, _ := strings.Cut(n.Value, "?")
		return n.Kind == haven.NeedDisk && n.Name == file && fileid.OnNFS(id)
	})
}

// mountPointsOf returns the tested mounts on which a file may be: the nearest above it, or all of them if only a link
// leads from its directory to NFS.
func mountPointsOf(file string, tests ledger.LockTests) (points []string) {
	nearest := ""
	for _, m := range tests.Mounts {
		points = append(points, m.Point)
		if strings.HasPrefix(file, m.Point+"/") && len(m.Point) > len(nearest) {
			nearest = m.Point
		}
	}
	switch {
	case nearest != "":
		return []string{nearest}
	case slices.Contains(tests.OtherDirs, path.Dir(file)):
		return points
	}
	return nil
}
