package doctor

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// What the storage lease does, as the predicate of a sentence, and what it costs.
const (
	LeaseBenefit = "restarts VMs on NFS 4.1 or 4.2 in less than a minute, and outlasts a reboot of the switch or the NAS"
	LeaseCost    = "a host that alone loses the master and every store for 15 s has its VMs restarted elsewhere, and resets when it returns"
)

// LeaseSetting is what the settings say about the storage lease.
type LeaseSetting struct {
	On bool `json:"on,omitempty"`
	// Undecided means that fencing.lease is not set, and that the other settings would allow it.
	Undecided bool `json:"undecided,omitempty"`
}

func leaseProof() proofMethod {
	return proofMethod{name: "Turn on the storage lease, which " + LeaseBenefit, setting: "lease: true", cost: LeaseCost, page: "docs/reference/storage-lease.md"}
}

// hasSessions reports whether a mount uses NFS 4.1 or 4.2 over TCP, whose sessions Haven can end.
func hasSessions(m Mount) bool {
	_, version := option(m, "vers=4.1", "vers=4.2")
	_, tcp := option(m, "proto=tcp", "proto=tcp6")
	return isNFS(m) && version && tcp
}

// UsesOnlyBlockStorage reports whether a host has stores, all of them on block devices, and no VM on NFS. A storage
// lease is of no use at such a site.
func UsesOnlyBlockStorage(f *Facts) bool {
	otherStore := slices.ContainsFunc(f.Stores, func(s Store) bool { return s.Type != storagebeat.TypeBlock })
	vmOnNFS := slices.ContainsFunc(f.Disks, func(d DiskDir) bool { return isNFS(d.Mount) })
	return len(f.Stores) > 0 && !otherStore && !vmOnNFS
}

// suitsLease reports whether a host is of the kind that a storage lease is made for. Only its agent knows whether
// it meets every condition.
func suitsLease(s *Collected, f *Facts) bool {
	switch {
	case len(s.Cluster.Voters) < config.LeaseMinHosts, f.Watchdog.Virtual:
		return false
	case f.VMs == nil || len(f.VMs.Writes) == 0:
		return false
	case slices.ContainsFunc(f.Locks, func(p LockPlace) bool { return p.BuiltIn.UnsafeServer }):
		return false
	default:
		return !slices.ContainsFunc(f.VMs.Writes, func(p WritePlace) bool { return !p.Sessions })
	}
}

// leaseWouldHelp reports whether to advise the storage lease for a host.
func leaseWouldHelp(s *Collected, f *Facts) bool {
	return f.Config.Lease.Undecided && suitsLease(s, f)
}

// adviseLease advises the storage lease for hosts that only have a watchdog.
func adviseLease(b *reportBuilder, s *Collected, hosts []haven.HostID) {
	if len(hosts) == 0 {
		return
	}
	b.note(Warn, hosts, "after a power loss, VMs wait for the watchdog, although their hosts could have a storage lease",
		"A watchdog is either slow, or resets every host when a shared switch reboots. With a lease, it can keep the patient timing.",
		leaseProof().advice(s.settingsInLedger())+" To end this warning instead, set fencing.lease to false.")
}

// checkLeases shows whether each host holds a storage lease, or why not.
func checkLeases(b *reportBuilder, s *Collected) {
	for i := range s.Facts {
		if f := &s.Facts[i]; f.Lease != nil && f.VMs != nil {
			checkLease(b, s, f)
		}
	}
}

func checkLease(b *reportBuilder, s *Collected, f *Facts) {
	const page = "docs/reference/storage-lease.md"
	v := f.Lease
	held := v.InForce && v.WhyNot == ""
	none := "it holds no storage lease, because " + cmp.Or(v.WhyNot, "no master has allowed one yet")
	switch {
	case v.Revoked:
		b.fail(f.Host, "its storage lease is revoked", "Its protected VMs may run elsewhere, so it cannot use NFS until it has rebooted.",
			"It resets itself. If it does not, reset it by hand, because an orderly reboot would hang.")
	case v.ClosedFor > 0:
		b.fail(f.Host, "its storage lease has expired", "Its NFS gate is closed, so its VMs are stalled until a master answers.",
			"Restore its connection to the other hosts. If no master can return, see "+page+".")
	case held && f.Config.FenceAction.ReportOnly && f.Config.FenceAction.HostOverride: // checkConfig reports the cluster's action.
		b.warn(f.Host, "its storage lease would never be revoked, because its own fencing.action is none or blink",
			"If it fails, its VMs wait for another proof.", removeOwnAction(f))
	case held:
		b.ok(f.Host, "it holds a storage lease")
	case suitsLease(s, f):
		b.warn(f.Host, none, "If it loses power together with its BMC, its VMs wait for the watchdog, storage fencing or an operator.", page+" says what to do.")
	default: // It is not expected to have one, and checkPowerLoss says what covers it.
		b.ok(f.Host, none)
	}
}

func removeOwnAction(f *Facts) string {
	if f.Config.SettingsInLedger {
		return "Run: haven config unset fencing.action --host " + string(f.Host)
	}
	return "Remove hosts." + string(f.Host) + ".fencing.action from haven.yaml on every host."
}
