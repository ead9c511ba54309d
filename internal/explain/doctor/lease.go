package doctor

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

// What the storage lease does, as the predicate of a sentence, and what it costs.
const (
	LeaseBenefit = "restarts VMs on NFS 4.1 or 4.2 after about half a minute, and outlasts a reboot of the switch or the NAS"
	LeaseCost    = "a host that alone loses the master and every store for 15 s has its VMs restarted elsewhere, and resets when it returns"
)

// LeaseSetting is what the settings say about the storage lease. It is zero from an older agent.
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
