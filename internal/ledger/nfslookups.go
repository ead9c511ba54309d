package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
)

// NFSLookup has the voters that have asked an NFS server about one of a host's clients. Several servers can share an
// address, and a voter can release a client only at the server that has it (P11).
type NFSLookup struct {
	Boot   haven.BootID `json:"boot"`
	Server string       `json:"server"`
	Owner  string       `json:"owner"`
	// Found and Missed are sorted, and no host is in both.
	Found  []haven.HostID `json:"found,omitempty"`
	Missed []haven.HostID `json:"missed,omitempty"`
}

// NFSLookup returns the lookups of a client of the host's registered boot. The host may be nil.
func (h *Host) NFSLookup(server, owner string) NFSLookup {
	if h == nil {
		return NFSLookup{}
	}
	for _, l := range h.NFSLookups {
		if l.Boot == h.Boot && l.Server == server && l.Owner == owner {
			return l
		}
	}
	return NFSLookup{Boot: h.Boot, Server: server, Owner: owner}
}

// hasNFSClient reports whether a server has confirmed that a client belongs to this boot, which is the registered one.
// The host may be nil.
func (h *Host) hasNFSClient(boot haven.BootID, server, owner string) bool {
	isClient := func(m NFSMount) bool { return m.Server == server && m.Owner == owner }
	tests := h.CurrentLockTests()
	return owner != "" && tests.Boot == boot && slices.ContainsFunc(tests.Mounts, isClient)
}

// NFSLookupResult is a server's answer about one client.
type NFSLookupResult struct {
	Host   haven.HostID `json:"host"`
	Boot   haven.BootID `json:"boot"`
	Server string       `json:"server"`
	Owner  string       `json:"owner"`
	Found  bool         `json:"found,omitempty"`
}

// RecordNFSLookups records which clients of other hosts a voter has found. It skips those that no longer exist.
type RecordNFSLookups struct {
	By      haven.HostID      `json:"by"`
	Results []NFSLookupResult `json:"results"`
}

func (RecordNFSLookups) kind() string { return "record-nfs-lookups" }
func (RecordNFSLookups) since() int   { return NFSLookupLevel }

func (c RecordNFSLookups) apply(s *State, at Position) error {
	if s.Hosts[c.By] == nil {
		return notRegistered(c.By)
	}
	// The voter's earlier answer goes, and so do those of removed hosts.
	obsolete := func(id haven.HostID) bool { return id == c.By || s.Hosts[id] == nil }
	for _, r := range c.Results {
		h := s.Hosts[r.Host]
		if r.Host == c.By || !h.hasNFSClient(r.Boot, r.Server, r.Owner) {
			continue
		}
		lookup := h.NFSLookup(r.Server, r.Owner)
		found := slices.DeleteFunc(slices.Clone(lookup.Found), obsolete)
		missed := slices.DeleteFunc(slices.Clone(lookup.Missed), obsolete)
		if r.Found {
			found = append(found, c.By)
		} else {
			missed = append(missed, c.By)
		}
		lookup.Found = slices.Sorted(slices.Values(found))
		lookup.Missed = slices.Sorted(slices.Values(missed))
		others := slices.DeleteFunc(slices.Clone(h.NFSLookups), func(l NFSLookup) bool {
			same := l.Server == r.Server && l.Owner == r.Owner
			return same || !h.hasNFSClient(l.Boot, l.Server, l.Owner)
		})
		h.NFSLookups = append(others, lookup)
		h.LockTestsIndex = at.Index
	}
	return nil
}
