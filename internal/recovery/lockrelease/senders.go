package lockrelease

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// A load balancer can lead each host to another NFS server behind one address. A release ends nothing at a server that
// does not have the client, so only a voter that has found the client may send it (P11).

// HasFound reports whether a voter has found a client of h at its server. Below the ledger level that records this,
// every other host counts.
func HasFound(s *ledger.State, voter haven.HostID, h *ledger.Host, client ledger.ReleasedClient) bool {
	if h == nil || voter == h.ID {
		return false
	}
	return s.Level < ledger.NFSLookupLevel || slices.Contains(h.NFSLookup(client.Server, client.Owner).Found, voter)
}

// Senders returns those of the voters that have found a client of h, and whose latest test of its server passed.
func Senders(s *ledger.State, voters []haven.HostID, h *ledger.Host, client ledger.ReleasedClient) (ids []haven.HostID) {
	for _, id := range voters {
		if HasFound(s, id, h, client) && Reaches(s.Hosts[id], client.Server) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Reaches reports whether a host's latest test of an NFS server passed. h may be nil.
func Reaches(h *ledger.Host, server string) bool {
	passed := func(m ledger.NFSMount) bool { return m.Server == server && m.Problem == "" }
	return h != nil && !h.ConfirmedOff() && slices.ContainsFunc(h.CurrentLockTests().Mounts, passed)
}

// InService reports whether a host can be expected to keep its NFS clients.
func InService(h *ledger.Host) bool {
	return !h.ConfirmedOff() && h.Maintenance == nil && h.Incident == ""
}

// whyNotFound returns why no voter may release the client behind a mount of h, or "".
func whyNotFound(h *ledger.Host, m ledger.NFSMount) string {
	switch lookup := h.NFSLookup(m.Server, m.Owner); {
	case len(lookup.Found) > 0:
		return ""
	case len(lookup.Missed) > 0:
		return notFoundAt(m.Server)
	}
	return "no other voter has looked for its NFS client at " + m.Server + " yet"
}

func notFoundAt(server string) string {
	return "no other voter finds its NFS client at " + server + ", so several servers may share that address"
}

// WhyUnknownIsNoEvidence is for a server that no longer knows a client of h which the sender has found there before.
// That happens after a release, an expiry or a restart of the server, but also if the sender now reaches another one.
// It returns why the answer does not show that the client's sessions have ended (P2), or "". knowsSender is whether
// the server knew the sender's own client on the same connection.
func WhyUnknownIsNoEvidence(s *ledger.State, h *ledger.Host, server string, knowsSender bool) string {
	switch {
	case s.Level < ledger.NFSLookupLevel:
		return "not all hosts are upgraded, so no voter has looked for it before"
	case !knowsSender:
		return "it does not know the sender's own client either"
	}
	for _, other := range s.Hosts {
		missed := func(l ledger.NFSLookup) bool { return l.Boot == other.Boot && l.Server == server && len(l.Missed) > 0 }
		if (other == h || InService(other)) && slices.ContainsFunc(other.NFSLookups, missed) {
			return "several servers may share that address"
		}
	}
	return ""
}
