package lockrelease

import (
	"cmp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Survey has what the lock tests of all hosts show. One survey answers for any number of hosts.
type Survey struct {
	unsafe []ledger.UnsafeServer
	// users has the hosts that may use each NFS client identity. Results from earlier boots count, because a rebooted
	// host mounts its storage before it reports new results.
	users map[string][]haven.HostID
	// hasLookups is set if the ledger records which voters have found a client.
	hasLookups bool
}

// SurveyOf surveys the lock tests in a ledger.
func SurveyOf(s *ledger.State) Survey {
	sv := Survey{unsafe: s.UnsafeServers(""), users: map[string][]haven.HostID{}, hasLookups: s.Level >= ledger.NFSLookupLevel}
	for id, h := range s.Hosts {
		for _, owner := range h.LockTests.Owners {
			sv.users[owner] = append(sv.users[owner], id)
		}
	}
	return sv
}

// WhyNotReleasable returns, by mount point, why Releasable leaves out a mount of a host. h may be nil.
func (sv Survey) WhyNotReleasable(h *ledger.Host) map[string]string {
	obstacles := map[string]string{}
	for _, m := range h.CurrentLockTests().Mounts {
		switch unsafe, other := ledger.WhyUnsafe(sv.unsafe, m.Server), sv.sharedWith(h.ID, m.Owner); {
		case unsafe != "":
			obstacles[m.Point] = unsafe
		case m.Owner == "":
			obstacles[m.Point] = cmp.Or(m.Problem, "the server has not confirmed its NFS client identity")
		case other != "":
			obstacles[m.Point] = string(other) + " has the same NFS client identity"
		case sv.hasLookups && whyNotFound(h, m) != "":
			obstacles[m.Point] = whyNotFound(h, m)
		}
	}
	return obstacles
}

// sharedWith returns another host that may use the NFS client identity owner, or "".
func (sv Survey) sharedWith(host haven.HostID, owner string) (first haven.HostID) {
	for _, id := range sv.users[owner] {
		if id != host && (first == "" || id < first) {
			first = id
		}
	}
	return first
}
