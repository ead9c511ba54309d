package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Limits on a storage lease.
const (
	maxLeaseTerm   = time.Hour
	maxLeaseStores = 64
)

// HostLease is the state of the storage leases of a host's registered boot; see decision 0044.
type HostLease struct {
	// Held is the lease that the host has declared. A revoked lease stays here.
	Held haven.Lease `json:"held,omitzero"`
	// Ended is the highest serial number that has ended. The host may open its gate for that lease and all earlier ones.
	Ended uint64 `json:"ended,omitempty"`
	// Revocations counts how often Held was revoked, and RevokedAt is the latest time. A revocation is repeated if
	// the sessions could not be ended in time.
	Revocations int       `json:"revocations,omitempty"`
	RevokedAt   time.Time `json:"revoked_at,omitzero"`
	// Clients are the NFS clients whose sessions must end before the revoked lease is a proof.
	Clients []ReleasedClient `json:"clients,omitempty"`
}

// Revoked reports whether the boot must never open its gate again.
func (l HostLease) Revoked() bool { return l.Revocations > 0 }

// SessionsEnded reports whether the lease is revoked, and an incident records the end of all its NFS sessions.
func (l HostLease) SessionsEnded(in *Incident) bool {
	remains := func(c ReleasedClient) bool { return !slices.Contains(in.ReleasedNFSClients, c) }
	return l.Revoked() && !slices.ContainsFunc(l.Clients, remains)
}

// afterRestore returns what is still true of a backup's lease. The host may have opened its gate since, unless the
// lease was revoked.
func (l HostLease) afterRestore() HostLease {
	if l.Revoked() {
		return l
	}
	return HostLease{Ended: l.Ended}
}

// DeclareLease records a storage lease that a host has put in force.
type DeclareLease struct {
	Host  haven.HostID `json:"host"`
	Boot  haven.BootID `json:"boot"`
	Lease haven.Lease  `json:"lease"`
}

func (DeclareLease) kind() string { return "declare-lease" }
func (DeclareLease) since() int   { return leaseLevel }

// Check returns why the command would be rejected, or nil.
func (c DeclareLease) Check(s *State) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	h, l := s.Hosts[c.Host], c.Lease
	switch {
	case h.Role == haven.RoleWitness:
		return reject("host %s is a witness, which needs no storage lease", c.Host)
	case l.Serial <= h.Lease.Ended:
		return reject("storage lease %d of host %s has ended", l.Serial, c.Host)
	case h.Lease.Held.Exists() && !h.Lease.Held.Equal(l):
		return reject("host %s still has storage lease %d", c.Host, h.Lease.Held.Serial)
	case l.Term <= 0 || l.Term > maxLeaseTerm:
		return reject("a storage lease cannot have a term of %s", l.Term)
	case len(l.Stores) == 0 || len(l.Stores) > maxLeaseStores || slices.Contains(l.Stores, ""):
		return reject("a storage lease needs 1 to %d stores, each with a name", maxLeaseStores)
	}
	return nil
}

func (c DeclareLease) apply(s *State, _ Position) error {
	if err := c.Check(s); err != nil {
		return err
	}
	s.Hosts[c.Host].Lease.Held = c.Lease
	return nil
}

// EndLease ends all storage leases of a boot up to a serial number, also those that were never declared.
type EndLease struct {
	Host   haven.HostID `json:"host"`
	Boot   haven.BootID `json:"boot"`
	Serial uint64       `json:"serial"`
}

func (EndLease) kind() string { return "end-lease" }
func (EndLease) since() int   { return leaseLevel }

// Check returns why the command would be rejected, or nil.
func (c EndLease) Check(s *State) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	if l := s.Hosts[c.Host].Lease; l.Revoked() && c.Serial > l.Ended {
		return reject("the storage lease of host %s is revoked until it reboots", c.Host)
	}
	return nil
}

func (c EndLease) apply(s *State, _ Position) error {
	if err := c.Check(s); err != nil {
		return err
	}
	l := &s.Hosts[c.Host].Lease
	l.Ended = max(l.Ended, c.Serial)
	if l.Held.Serial <= l.Ended {
		l.Held = haven.Lease{}
	}
	return nil
}

// RevokeLease records that the lease of an incident's host has expired, and that its gate must stay closed. The
// host will reset itself, so this counts against the power-off limit.
type RevokeLease struct {
	ID haven.IncidentID `json:"id"`
	// Serial is the lease that the master has counted down.
	Serial  uint64           `json:"serial"`
	Clients []ReleasedClient `json:"clients,omitempty"`
	Entry   Entry            `json:"entry"`
}

func (RevokeLease) kind() string { return "revoke-lease" }
func (RevokeLease) since() int   { return leaseLevel }

func (c RevokeLease) apply(s *State, at Position) error {
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	if err := s.checkCurrentBoot(in.Host, in.Boot); err != nil {
		return err
	}
	h := s.Hosts[in.Host]
	l := &h.Lease
	switch {
	case !l.Held.Exists() || l.Held.Serial != c.Serial:
		return reject("host %s does not hold storage lease %d", h.ID, c.Serial)
	case l.Revoked() && l.RevokedAt.Equal(c.Entry.At):
		return nil
	case s.Disarm != nil:
		return reject("recovery is disarmed by %s", s.Disarm.By)
	case s.OutOfService(h):
		return reject("host %s is in maintenance by %s", h.ID, h.Maintenance.By)
	case c.Entry.Term != haven.Term{Generation: s.Generation, Term: at.Term}:
		return reject("revocation of term %s in a log entry of term %d.%d", c.Entry.Term, s.Generation, at.Term)
	case in.Step != haven.StepConfirmed && in.Step != haven.StepFencing:
		return reject("incident %s is %s", c.ID, in.Step)
	}
	l.Revocations, l.RevokedAt, l.Clients = l.Revocations+1, c.Entry.At, c.Clients
	in.Step = haven.StepFencing
	s.countOnce(in, c.Entry.At)
	s.addTimelineEntry(in, c.Entry)
	return nil
}
