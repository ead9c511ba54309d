package ledger

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/pki"
)

// maxAncestors bounds the tokens in an Origin.
const maxAncestors = 16

// Origin lists the credentials that led to a bearer token or join token. It is zero for one that was
// created on the local socket, or below revocationLevel.
type Origin struct {
	// Certificate created the first of Tokens or, without any, the token itself.
	Certificate pki.CertificateID `json:"certificate,omitzero"`
	// Tokens are names, the direct creator last.
	Tokens []string `json:"tokens,omitempty"`
}

// OriginOf returns the origin of what is created now with the named token or, without one, with a
// certificate. A long chain forgets its oldest revoked token, so that a program can replace its own
// token any number of times.
func (s *State) OriginOf(token string, certificate pki.CertificateID) Origin {
	if token == "" {
		return Origin{Certificate: certificate}
	}
	var o Origin
	if t := s.Tokens[token]; t != nil {
		o = t.Origin
	}
	o.Tokens = slices.DeleteFunc(slices.Clone(o.Tokens), func(name string) bool { return name == token })
	revoked := slices.IndexFunc(o.Tokens, func(name string) bool { return s.Tokens[name] == nil })
	if len(o.Tokens) >= maxAncestors && revoked >= 0 {
		o.Tokens = slices.Delete(o.Tokens, revoked, revoked+1)
	}
	o.Tokens = append(o.Tokens, token)
	return o
}

// checkOrigin refuses a token whose creator was revoked while the request was under way.
func (s *State) checkOrigin(o Origin) error {
	switch n := len(o.Tokens); {
	case n > maxAncestors:
		return reject("more than %d tokens have created one another: revoke one that is no longer used, such as %s", maxAncestors, o.Tokens[0])
	case n > 0 && s.Tokens[o.Tokens[n-1]] == nil:
		return reject("token %s was revoked", o.Tokens[n-1])
	case n == 0 && s.Revocations.Check(o.Certificate) != nil:
		return reject("the certificate of %s was revoked", o.Certificate.Name)
	}
	return nil
}

// Creator selects tokens by where they came from. Either field may be zero.
type Creator struct {
	Token        string
	Certificates pki.Revocation
}

// created reports whether a token comes from c. Without an origin, by is the only record of that.
func (c Creator) created(o Origin, by string) bool {
	if o.Certificate.Name != "" || len(o.Tokens) > 0 {
		return slices.Contains(o.Tokens, c.Token) || c.Certificates.Covers(o.Certificate)
	}
	return (c.Token != "" && strings.HasSuffix(by, "admin "+c.Token+" (token)")) ||
		(c.Certificates.Name != "" && strings.HasSuffix(by, "admin "+c.Certificates.Name))
}

// Descendants returns the usable tokens and invitations that come from a creator, directly or
// through other tokens. The creator's own token is among them.
func (s *State) Descendants(from Creator, now time.Time) (tokens []Token, invitations []Invitation) {
	creators, found := []Creator{from}, map[string]bool{from.Token: true}
	for i := 0; i < len(creators); i++ {
		for name, t := range s.Tokens {
			if !found[name] && creators[i].created(t.Origin, t.By) {
				found[name] = true
				creators = append(creators, Creator{Token: name})
			}
		}
	}
	for _, name := range s.TokenNames() {
		if t := s.Tokens[name]; found[name] && now.Before(t.Until) {
			tokens = append(tokens, *t)
		}
	}
	for _, host := range slices.Sorted(maps.Keys(s.Invitations)) {
		i := s.Invitations[host]
		if i.Joined.IsZero() && now.Before(i.Until) && slices.ContainsFunc(creators, func(c Creator) bool { return c.created(i.Origin, i.By) }) {
			invitations = append(invitations, i.Invitation)
		}
	}
	return tokens, invitations
}
