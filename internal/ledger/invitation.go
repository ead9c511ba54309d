package ledger

import (
	"maps"
	"time"

	"github.com/haven-ha/haven"
)

// Limits of invitations.
const (
	MaxInvitations     = MaxHosts
	maxInvitationBytes = 4 << 10 // of one's values and secrets
	// keepInvitations is how long an expired invitation is kept, so that its token gets a clear answer.
	keepInvitations = 7 * 24 * time.Hour
)

// Invitation lets one host join once. It is never modified: a command replaces it.
type Invitation struct {
	Host haven.HostID `json:"host"`
	// Hash is the SHA-256 of the token's secret, in hex.
	Hash  string    `json:"hash"`
	By    string    `json:"by"`
	At    time.Time `json:"at"`
	Until time.Time `json:"until"`
	// Values are the host's own settings, with keys relative to its section. Secrets are sealed
	// under the token's secret, so the cluster cannot read them until the host joins.
	Values  []NewValue  `json:"values,omitempty"`
	Secrets []NewSecret `json:"secrets,omitempty"`
	// Untested lets the host join although its fence devices fail their test.
	Untested bool   `json:"untested,omitempty"`
	Origin   Origin `json:"origin,omitzero" level:"5"`
}

// Invited is an invitation and what became of it.
type Invited struct {
	Invitation
	// Key identifies the public key that used the invitation. No other key can use it from then on.
	Key string `json:"key,omitempty"`
	// Joined is zero before the host has joined, and after it has withdrawn.
	Joined time.Time `json:"joined,omitzero"`
}

// InviteHost records an invitation, in place of an earlier one for the same host.
type InviteHost struct{ Invitation }

// RevokeInvitation deletes an invitation.
type RevokeInvitation struct {
	Host haven.HostID `json:"host"`
	Hash string       `json:"hash"`
	By   string       `json:"by"`
	At   time.Time    `json:"at"`
}

// UseInvitation uses an invitation up. It shares a log entry with the change that adds the host.
type UseInvitation struct {
	Host haven.HostID `json:"host"`
	Hash string       `json:"hash"`
	Key  string       `json:"key"`
	At   time.Time    `json:"at"` // by the master's clock
}

// WithdrawJoin records that a host took its join back. It shares a log entry with the change that
// removes the host.
type WithdrawJoin UseInvitation

func (InviteHost) kind() string       { return "invite-host" }
func (RevokeInvitation) kind() string { return "revoke-invitation" }
func (UseInvitation) kind() string    { return "use-invitation" }
func (WithdrawJoin) kind() string     { return "withdraw-join" }

func (InviteHost) since() int       { return joinLevel }
func (RevokeInvitation) since() int { return joinLevel }
func (UseInvitation) since() int    { return joinLevel }
func (WithdrawJoin) since() int     { return joinLevel }

func (i Invitation) size() (n int) {
	for _, v := range i.Values {
		n += len(v.Key) + len(v.Value)
	}
	for _, v := range i.Secrets {
		n += len(v.Name) + len(v.Data)
	}
	return n
}

func (c InviteHost) apply(s *State, _ Position) error {
	old, replaces := s.Invitations[c.Host]
	switch {
	case c.Host == "" || len(c.Hash) != 64 || !tokenHash.MatchString(c.Hash):
		return reject("the invitation names no host, or its hash is damaged")
	case c.By == "" || !c.Until.After(c.At):
		return reject("the invitation of %s names no operator, or expires before it begins", c.Host)
	case c.size() > maxInvitationBytes:
		return reject("the settings of host %s take %d bytes, and the limit is %d: set some after it has joined", c.Host, c.size(), maxInvitationBytes)
	case old.Hash == c.Hash:
		return nil
	}
	if err := s.checkOrigin(c.Origin); err != nil {
		return err
	}
	kept := map[haven.HostID]Invited{}
	maps.Copy(kept, s.Invitations)
	maps.DeleteFunc(kept, func(_ haven.HostID, i Invited) bool { return c.At.Sub(i.Until) > keepInvitations })
	if len(kept) >= MaxInvitations && !replaces {
		maps.DeleteFunc(kept, func(_ haven.HostID, i Invited) bool { return !i.Joined.IsZero() || !c.At.Before(i.Until) })
	}
	if len(kept) >= MaxInvitations && !replaces {
		return reject("%d invitations are open, the limit: revoke some", MaxInvitations)
	}
	kept[c.Host] = Invited{Invitation: c.Invitation}
	s.Invitations = kept
	return nil
}

func (c RevokeInvitation) apply(s *State, _ Position) error {
	if c.By == "" {
		return reject("no operator is named")
	}
	if s.Invitations[c.Host].Hash == c.Hash {
		delete(s.Invitations, c.Host)
	}
	if len(s.Invitations) == 0 {
		s.Invitations = nil // as a snapshot reads it
	}
	return nil
}

func (c UseInvitation) apply(s *State, _ Position) error {
	i, ok := s.Invitations[c.Host]
	switch {
	case !ok || i.Hash != c.Hash:
		return reject("the invitation of %s was revoked or replaced", c.Host)
	case c.Key == "" || c.At.IsZero():
		return reject("no key or no time is named")
	case i.Key == c.Key && i.Joined.Equal(c.At):
		return nil
	case !i.Joined.IsZero() || (i.Key != "" && i.Key != c.Key):
		return reject("the invitation of %s was used already", c.Host)
	case !c.At.Before(i.Until):
		return reject("the invitation of %s has expired", c.Host)
	}
	i.Key, i.Joined = c.Key, c.At
	s.Invitations[c.Host] = i
	return nil
}

func (c WithdrawJoin) apply(s *State, _ Position) error {
	i, ok := s.Invitations[c.Host]
	switch {
	case !ok || i.Hash != c.Hash || c.Key == "" || i.Key != c.Key:
		return reject("host %s has not joined with this invitation and key", c.Host)
	case s.Hosts[c.Host] != nil:
		return reject("the agent of %s has registered: remove the host with 'haven host remove %s'", c.Host, c.Host)
	}
	i.Joined = time.Time{}
	s.Invitations[c.Host] = i
	return nil
}

func (c InviteHost) events(s *State) []Event {
	if s.Invitations[c.Host].Hash == c.Hash {
		return nil
	}
	return operatorEvent(c.At, "", "", "", "%s invited host %s to join", c.By, c.Host)
}

func (c RevokeInvitation) events(s *State) []Event {
	if i, ok := s.Invitations[c.Host]; !ok || i.Hash != c.Hash {
		return nil
	}
	return operatorEvent(c.At, "", "", "", "%s revoked the invitation of host %s", c.By, c.Host)
}
