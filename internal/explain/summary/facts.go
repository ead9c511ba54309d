// Package summary describes incidents, hosts, VMs and the cluster's problems in three plain
// sentences: what happened, which VMs are affected, and what to do. It also lays out an incident's
// time line.
//
// It is pure, and decides by the typed fields of the API's views. It never claims that a host is
// off without a proof, and never suggests confirming a host that shows signs of life.
package summary

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// Facts is the present state of the cluster. The functions may be nil.
type Facts struct {
	Now time.Time
	// Stale is set if the facts come from an agent that cannot reach the master.
	Stale bool
	// Holds are those of the whole cluster.
	Holds   []haven.Hold
	Actions []client.ActionRequired
	Names   plain.Names
	// TroubledVMs are the VMs that have failing disks, crashed recently or were left saved. Only OfCluster needs them.
	TroubledVMs []client.VM
	// FailingGuests are the VMs whose guests do not work. Only the status needs them.
	FailingGuests []client.VM
	// FaultyHosts are the hosts whose parts have faults. Only the status needs them.
	FaultyHosts []haven.HostID
	// Host returns a host's view, or the zero value.
	Host func(haven.HostID) client.Host
	// VMs returns the names of the VMs that were last known to run on a host.
	VMs func(haven.HostID) (protected, unprotected []string)
	// Protected returns the protected VMs that should run, by the host on which they last did.
	Protected func() map[haven.HostID][]ProtectedVM
	// Outages are the open outages of the whole cluster. Only the status needs them.
	Outages []haven.IncidentID
	// OutageOf says how a host's incident relates to an outage of the whole cluster.
	OutageOf func(client.Incident) OutageRelation
	// IsolatedMaster is the master, if it reaches no other host. Its own network may then be at fault.
	IsolatedMaster haven.HostID
	// MismatchedStore returns the name of a heartbeat store that is different storage on the given host than on the
	// master, or "".
	MismatchedStore func(haven.HostID) string
	// Failures returns how often a host has gone down within RecentWindow.
	Failures func(haven.HostID) int
	// BootWaits says how much longer Haven gives silent hosts to boot, before it fences them.
	BootWaits map[haven.HostID]time.Duration
	// HostFailedAt is when a host last fell silent or went down.
	HostFailedAt time.Time
	// CephOnHosts is set if a host runs Ceph's daemons, so that its loss of a link can stall the stores of all.
	CephOnHosts bool
	// SharesStall reports whether a host that has lost its storage may only be the first or the last in a stall of all.
	SharesStall func(haven.HostID) bool
	// Unmounted are the mount points that hosts need and lack. Without a master, only this host's are known.
	Unmounted []Unmounted
	// LocalHost is needed only without a master.
	LocalHost OwnHost
	Work      Work
}

func (f Facts) host(id haven.HostID) (h client.Host) {
	if f.Host != nil {
		h = f.Host(id)
	}
	h.Host = id
	return h
}

func (f Facts) mismatchedStore(id haven.HostID) string {
	if f.MismatchedStore == nil {
		return ""
	}
	return f.MismatchedStore(id)
}

func (f Facts) vmsOn(id haven.HostID) (protected, unprotected []string) {
	if f.VMs == nil {
		return nil, nil
	}
	return f.VMs(id)
}

func (f Facts) hasClusterHold(reason string) bool {
	return slices.ContainsFunc(f.Holds, func(h haven.Hold) bool { return h.Reason == reason })
}

// ago returns " 43 s ago", with the space, or nothing if the time is not known.
func (f Facts) ago(t time.Time) string {
	switch {
	case t.IsZero():
		return ""
	case f.Now.Sub(t) < time.Second:
		return " just now"
	}
	return " " + plain.Duration(f.Now.Sub(t)) + " ago"
}

// namedItems is how many VMs or hosts a sentence names.
const namedItems = 5

// shortList formats a shortened list, such as "a, b, c, d, e and 3 more". total is the full number of items,
// which may exceed len(names).
func shortList[S ~string](names []S, total int) string {
	shown := slices.Clone(names[:min(len(names), namedItems)])
	if more := total - len(shown); more > 0 {
		shown = append(shown, S(fmt.Sprintf("%d more", more)))
	}
	return plain.List(shown)
}

// vmClause returns a clause such as "2 VMs (a and b) are down". It ends with one if total is 1, and otherwise
// with many.
func vmClause(names []string, total int, one, many string) string {
	return fmt.Sprintf("%s (%s) %s", plain.Count(total, "VM"), shortList(names, total), plain.SingularOrPlural(total, one, many))
}

// freshEvidence is how long an observation counts as a sign of life.
const freshEvidence = 5 * time.Second

// showsLife reports whether anything says that a host's kernel or VMs are running.
func showsLife(h client.Host) bool {
	if h.Connected || verdictShowsLife(h.Verdict) || h.Hold.Reason == haven.HoldContradiction {
		return true
	}
	if writesHeartbeats(h) || backWithRevokedLease(h) {
		return true
	}
	return slices.ContainsFunc(h.Evidence, func(e haven.Evidence) bool {
		return e.Value == haven.Yes && e.Age <= freshEvidence && (isProbe(e.Kind) || isHeartbeat(e.Kind) || e.Kind == haven.EvidenceDisk)
	})
}

// verdictShowsLife reports whether a verdict rests on a sign of life.
func verdictShowsLife(v haven.Verdict) bool {
	return slices.Contains([]haven.Verdict{
		haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictIsolated, haven.VerdictPartitioned,
		haven.VerdictAgentDown, haven.VerdictUnreachable,
	}, v)
}

func isProbe(k haven.EvidenceKind) bool {
	return k == haven.EvidenceProbeAgent || k == haven.EvidenceProbeHelper || k == haven.EvidenceProbeTCP
}

func isHeartbeat(k haven.EvidenceKind) bool {
	return k == haven.EvidenceAgentHeartbeat || k == haven.EvidenceHelperHeartbeat
}
