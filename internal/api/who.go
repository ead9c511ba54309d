package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
)

// Via is the method by which a caller authenticated.
type Via string

// The authentication methods. If a client presents a certificate, its token is ignored.
const (
	ViaCertificate Via = "certificate"
	ViaToken       Via = "token"   // in the header Authorization
	ViaSession     Via = "session" // a browser's cookie, obtained with a token or a login link
	ViaLocal       Via = "local"   // the local socket
)

// ByLocal is the name recorded for a caller on the local socket who gives no other.
const ByLocal = "root (local)"

type localKey struct{}

// LocalContext marks the connections of a listener that only root on this host
// can reach, as http.Server's ConnContext.
func LocalContext(ctx context.Context, _ net.Conn) context.Context {
	return context.WithValue(ctx, localKey{}, true)
}

func isLocal(r *http.Request) bool { return r.Context().Value(localKey{}) != nil }

// identify authenticates a request, and returns the caller and the method used.
func (s *server) identify(r *http.Request) (who caller, via Via, err error) {
	switch {
	case isLocal(r):
		return caller{Cluster: s.cluster, Role: pki.RoleAdmin, Name: "root"}, ViaLocal, nil
	case r.TLS == nil:
		return caller{}, "", unauthenticated("no certificate")
	case len(r.TLS.PeerCertificates) == 0:
		who, via, err = s.sessions.identify(r)
		who.Cluster = s.cluster
		return who, via, err
	}
	who.Identity, err = pki.PeerIdentity(*r.TLS)
	if err == nil && who.Cluster != s.cluster {
		err = fmt.Errorf("the certificate is for another cluster, %q", who.Cluster)
	}
	if err != nil {
		return caller{}, "", unauthenticated(err.Error())
	}
	who.credential.Certificate = pki.IDOf(r.TLS.PeerCertificates[0])
	if err := s.revoked.check(who.credential.Certificate); err != nil {
		return caller{}, "", err
	}
	return who, ViaCertificate, nil
}

func unauthenticated(why string) error {
	return problem(http.StatusUnauthorized, "not authenticated", why)
}

// authorise returns an error unless the caller meets need. It fills in the caller's details in c.
func (s *server) authorise(need Access, r *http.Request, c *Call) error {
	who, via, err := s.identify(r)
	if need == AccessPublic {
		if c.Via = via; who.IsHost() {
			c.From = who.Host
		}
		return nil
	}
	if err != nil {
		return err
	}
	c.By, c.Name, c.Role, c.Via, c.Remote = who.String(), who.Name, who.Role, via, remoteIP(r)
	c.Credential = who.credential
	switch via {
	case ViaLocal:
		c.By, c.Remote = ByLocal, ""
	case ViaToken, ViaSession:
		c.By += " (token)" // A token and a certificate may have the same name.
	case viaLink:
		c.By, c.Via = c.By+" (link)", ViaSession
	case ViaCertificate:
	}
	if who.IsHost() {
		c.From, c.Name = who.Host, string(who.Host)
		c.Role = pki.RoleViewer
		if behalf := r.Header.Get(client.HeaderOnBehalf); behalf != "" && need != AccessHost {
			if c.By, c.Role, err = parseForwardedCaller(behalf); err != nil {
				return problem(http.StatusBadRequest, "bad request", err.Error())
			}
			c.Via, c.Remote = parseForwardedOrigin(r.Header.Get(client.HeaderOnBehalfFrom))
			c.Credential = parseForwardedCredential(r.Header.Get(client.HeaderOnBehalfWith))
			if err := s.revoked.check(c.Credential.Certificate); err != nil { // The forwarding host may not know of a revocation yet.
				return err
			}
		}
	}
	ok := false
	switch need {
	case AccessPublic:
		ok = true
	case AccessHost:
		ok = who.IsHost()
	case AccessViewer:
		ok = c.Role.Includes(pki.RoleViewer)
	case AccessOperator:
		ok = c.Role.Includes(pki.RoleOperator)
	case AccessAdmin:
		ok = c.Role.Includes(pki.RoleAdmin)
	}
	if !ok {
		return problem(http.StatusForbidden, "not allowed", fmt.Sprintf("%s may not do this; it needs %s", c.By, need.credential()))
	}
	return nil
}

// maxName bounds the caller's name in a forwarded request.
const maxName = 200

// parseForwardedCaller parses the name and role of the original caller of a forwarded request.
func parseForwardedCaller(header string) (name string, role pki.Role, err error) {
	name, roleName, found := strings.CutLast(header, ";")
	if !found || name == "" || len(name) > maxName {
		return "", "", fmt.Errorf("the header %s must be name;role", client.HeaderOnBehalf)
	}
	role, err = pki.ParseRole(roleName)
	return name, role, err
}

// parseForwardedOrigin parses the original caller's authentication method and address. They are only for the
// audit log, so invalid parts are dropped.
func parseForwardedOrigin(header string) (Via, string) {
	via, address, _ := strings.Cut(header, ";")
	if !slices.Contains([]Via{ViaCertificate, ViaToken, ViaSession, ViaLocal}, Via(via)) {
		via = ""
	}
	if _, err := netip.ParseAddr(address); err != nil {
		address = ""
	}
	return Via(via), address
}

func remoteIP(r *http.Request) string { return netx.IPOf(r.RemoteAddr) }

// WhoAmI returns the route that reports the caller's own identity.
func WhoAmI() Route {
	return Route{
		Pattern: "GET " + client.PathWhoAmI, Access: AccessViewer, Summary: "The caller's name and role, and how it was authenticated.", Answer: client.WhoAmI{},
		Instant: true,
		Serve: func(_ context.Context, c *Call) (any, error) {
			return client.WhoAmI{Name: c.Name, Role: string(c.Role), Via: string(c.Via)}, nil
		},
	}
}

// unknownToken reports whether err means that the token is invalid, as opposed to a failed lookup.
func unknownToken(err error) bool { return errors.Is(err, haven.ErrNotFound) }
