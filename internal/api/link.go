package api

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

const (
	// linkLifetime is how long a login link works. It leaves time for a browser's certificate warning.
	linkLifetime = 5 * time.Minute
	// linkSessionLifetime ends a link's session even while it is in use: it may have no token to revoke.
	linkSessionLifetime = 12 * time.Hour
	maxLinkName         = 64
	// viaLink is reported as ViaSession.
	viaLink Via = "link"
)

// NewLink returns a link that logs the caller in to the dashboard at address. Links are local to this
// agent, so they work without a master.
func (s *Sessions) NewLink(c *Call, address string) (client.LoginLink, error) {
	var q client.LinkRequest
	if err := c.Decode(&q); err != nil {
		return client.LoginLink{}, err
	}
	who, err := linkIdentity(c, q)
	if err != nil {
		return client.LoginLink{}, err
	}
	link := session{creator: c.By, who: caller{who, c.Credential}, pending: true, until: c.At.Add(linkSessionLifetime)}
	if c.Via == ViaToken {
		_, secret, _ := strings.Cut(c.req.Header.Get("Authorization"), " ")
		link.token = HashToken(secret)
	}
	if c.Via == ViaCertificate && c.req.TLS.PeerCertificates[0].NotAfter.Before(link.until) {
		link.until = c.req.TLS.PeerCertificates[0].NotAfter
	}
	// Browsers do not send a fragment, so the code reaches no proxy's log and no link preview uses it up.
	url := "https://" + address + "/#login=" + s.begin(link, c.At)
	return client.LoginLink{URL: url, Name: who.Name, Role: string(who.Role), Until: c.At.Add(linkLifetime)}, nil
}

// linkIdentity returns whom a link logs in. It never has more rights than the caller.
func linkIdentity(c *Call, q client.LinkRequest) (pki.Identity, error) {
	role, err := pki.ParseRole(cmp.Or(q.Role, string(c.Role)))
	switch {
	case err != nil:
		return pki.Identity{}, BadRequest(err)
	case len(q.By) > maxLinkName || strings.ContainsFunc(q.By, unicode.IsControl):
		return pki.Identity{}, BadRequest(fmt.Errorf("by must be one line of at most %d characters", maxLinkName))
	case c.From != "" || c.Via == ViaSession: // A session could otherwise renew itself for ever.
		return pki.Identity{}, problem(http.StatusForbidden, "not allowed", "a login link needs the local socket, a token or an operator's certificate")
	case !c.Role.Includes(role):
		return pki.Identity{}, problem(http.StatusForbidden, "not allowed", fmt.Sprintf("%s may not log in with the %s role", c.By, role))
	case q.By != "" && q.By != c.Name && c.Role == pki.RoleAdmin:
		return pki.Identity{Role: role, Name: q.By + " as " + c.Name}, nil
	}
	return pki.Identity{Role: role, Name: c.Name}, nil
}

// redeem uses up a link's code, and returns the session that it grants.
func (s *Sessions) redeem(code string, now time.Time) (session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	link := s.all[HashToken(code)]
	if link == nil || !link.pending || link.expired(now) {
		return session{}, unauthenticated("this link was used already, has expired or is for another host; run 'haven dashboard' for a new one")
	}
	delete(s.all, HashToken(code))
	link.pending = false
	return *link, nil
}
