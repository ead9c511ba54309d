package doctor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// checkReadiness repeats the master's answer, so that doctor never passes while
// 'haven status --check' says that a failover would not work.
func checkReadiness(b *reportBuilder, s *Collected) {
	r := s.Cluster.Readiness
	if r == nil {
		return
	}
	for _, p := range r.Problems {
		switch {
		case p.Cause == client.CauseVMStorage:
			b.note(Fail, p.Hosts, p.Detail, "Guests may hang or see I/O errors.", p.Fix+".")
		case p.Cause == client.CauseVMNetwork, p.Cause == client.CauseNoNetworkTarget:
			b.note(Fail, p.Hosts, p.Detail, "Nobody can reach a guest whose network is down.", p.Fix+".")
		case p.Cause == client.CauseNetworkDown, p.Cause == client.CauseNetworkUnheard:
			b.note(Warn, p.Hosts, p.Detail, "Nobody can reach a guest whose network is down.", p.Fix+".")
		case p.Cause == client.CauseGuestWasCutOff:
			b.note(Warn, p.Hosts, p.Detail, "Planned work sends that host no VMs of that network.", p.Fix+".")
		case p.Cause == client.CauseNetworkLocal:
			b.note(Warn, p.Hosts, p.Detail, "Each host has its own network of that name.", p.Fix+".")
		case p.Cause == client.CauseVMStorageLow:
			b.note(Warn, p.Hosts, p.Detail, "A VM is paused when its image cannot grow.", p.Fix+".")
		case p.Cause == client.CauseSmallReserve:
			b.note(Warn, p.Hosts, p.Detail, "The kernel would then swap, or kill VMs or those programs.", p.Fix+".")
		case p.Cause == client.CauseStartCondition:
			b.note(Warn, p.Hosts, p.Detail, "The VM stays down until that wait times out.", p.Fix+".")
		case p.Cause == client.CauseSharedDirectory && p.Level == client.LevelWarning:
			b.note(Warn, p.Hosts, p.Detail, "Other hosts could change its files, and it hangs when the storage does.", p.Fix+".")
		case p.Cause == client.CauseRootNotSquashed:
			b.note(Fail, p.Hosts, p.Detail, "The VM then gets I/O errors.", p.Fix+".")
		case p.Cause == client.CauseTPMDeletable:
			b.note(Fail, p.Hosts, p.Detail, "The guest would lose the keys of its disks.", p.Fix+".")
		case p.Cause == client.CauseHeartbeatFull && p.Level == client.LevelBlocking:
			b.note(Fail, p.Hosts, p.Detail, "After a failure, a VM could start from old data.", p.Fix+".")
		case p.Cause == client.CauseOverlaySearch && p.Level == client.LevelBlocking:
			b.note(Fail, p.Hosts, p.Detail, "After a failure, a VM could start late, or from old data.", p.Fix+".")
		case p.Cause == client.CauseOverlaySearch:
			b.note(Warn, p.Hosts, p.Detail, "After a failure, a VM could start from old data.", p.Fix+".")
		case p.Cause == client.CauseHungShutdown && p.Level == client.LevelBlocking:
			b.note(Fail, p.Hosts, p.Detail, "VMs would stay down after a reboot that hangs.", p.Fix+".")
		case p.Cause == client.CauseStoreMirrored:
			b.note(Warn, p.Hosts, p.Detail, "After a split, each host sees only its own heartbeats there.", p.Fix+".")
		case p.Cause.AboutCeph() && p.Level == client.LevelBlocking:
			b.note(Fail, p.Hosts, p.Detail, "VMs with disks on Ceph may hang after a host failure.", p.Fix+".")
		case p.Cause.AboutCeph():
			b.note(Warn, p.Hosts, p.Detail, "A roll does not stop the host until Ceph allows it.", p.Fix+".")
		case p.Cause == client.CauseStartGuard && p.Level == client.LevelBlocking:
			b.note(Fail, p.Hosts, p.Detail, unguardedStarts, p.Fix+".")
		case p.Cause == client.CausePowerLoss && p.Level == client.LevelBlocking:
			b.note(Fail, p.Hosts, "failover would not work: "+p.Detail, "VMs would stay down after a pulled plug.",
				"Follow the advice of the check power-loss. "+holds.AcceptPulledPlug(!s.settingsInLedger())+".")
		case p.Level == client.LevelBlocking:
			b.note(Fail, p.Hosts, "failover would not work: "+p.Detail, "VMs would stay down after a host failure.", cmp.Or(p.Fix, "See 'haven status'")+".")
		case p.Level == client.LevelWarning && strings.HasPrefix(string(p.Cause), "platform-"):
			b.note(Warn, p.Hosts, "cloud manager: "+p.Detail, "Its guests may not be recovered as expected.", cmp.Or(p.Fix, "See 'haven status'")+".")
		}
	}
	if r.State == client.ReadinessReady {
		b.ok("", "the protected VMs of any host that hangs would be restarted")
	}
}

// checkGuests repeats the master's list of guests that do not work, for which 'haven status --check' fails too.
func checkGuests(b *reportBuilder, s *Collected) {
	for _, vm := range s.Cluster.FailingGuests {
		b.fail(vm.Owner, "VM "+vm.Name+" does not work: "+vm.Guest.Detail,
			"Its users may not be able to reach it.", "For the next step, run: haven explain "+plain.ShellQuote(vm.Name))
	}
}

// weightOf returns Fail if a cause fails the readiness check on any of the hosts, and otherwise Warn.
func (s *Collected) weightOf(cause client.Cause, hosts ...haven.HostID) Weight {
	if s.Cluster.Readiness == nil {
		return Warn
	}
	for _, p := range s.Cluster.Readiness.Problems {
		named := slices.ContainsFunc(hosts, func(id haven.HostID) bool { return slices.Contains(p.Hosts, id) })
		if named && p.Cause == cause && p.Level == client.LevelBlocking {
			return Fail
		}
	}
	return Warn
}
