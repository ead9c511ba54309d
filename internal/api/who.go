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

// Via is how somebody proved who he is.
type Via string

// The ways. A certificate that is shown counts alone; a token beside it is not
// looked at.
const (
	ViaCertificate Via = "certificate"
	ViaToken       Via = "token"   // in the header Authorization
	ViaSession     Via = "session" // a browser's cookie, got for a token or a login link
	ViaLocal       Via = "local"   // the local socket
)

// ByLocal is who a call over the local socket is by, when nobody gave a name.
const ByLocal = "root (local)"

type localKey struct{}

// LocalContext marks the connections of a listener that only root on this host
// can reach, as http.Server's ConnContext.
func LocalContext(ctx context.Context, _ net.Conn) context.Context {
	return context.WithValue(ctx, localKey{}, true)
}

// identify tells who asks and how that was proved.
func (s *server) identify(r *http.Request) (who caller, via Via, err error) {
	switch {
	case r.Context().Value(localKey{}) != nil:
		return caller{Identity: pki.Identity{Cluster: s.cluster, Role: pki.RoleAdmin, Name: "root"}}, ViaLocal, nil
	case r.TLS == nil:
		return caller{}, "", notKnown("no certificate")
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
		return caller{}, "", notKnown(err.Error())
	}
	who.credential.Certificate = pki.IDOf(r.TLS.PeerCertificates[0])
	if err := s.revoked.check(who.credential.Certificate); err != nil {
		return caller{}, "", err
	}
	return who, ViaCertificate, nil
}

func notKnown(why string) error { return problem(http.StatusUnauthorized, "not authenticated", why) }

// allow checks one need, and fills in who the call is by.
func (s *server) allow(need Need, r *http.Request, c *Call) error {
	who, via, err := s.identify(r)
	if need == NeedNobody {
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
		c.By += " (token)" // it may have the name of somebody who has a certificate
	case viaLink:
		c.By, c.Via = c.By+" (link)", ViaSession
	case ViaCertificate:
	}
	if who.IsHost() {
		c.From, c.Name = who.Host, string(who.Host)
		c.Role = pki.RoleViewer
		if behalf := r.Header.Get(client.HeaderOnBehalf); behalf != "" && need != NeedHost {
			if c.By, c.Role, err = onBehalf(behalf); err != nil {
				return problem(http.StatusBadRequest, "bad request", err.Error())
			}
			c.Via, c.Remote = behalfFrom(r.Header.Get(client.HeaderOnBehalfFrom))
			c.Credential = behalfWith(r.Header.Get(client.HeaderOnBehalfWith))
			if err := s.revoked.check(c.Credential.Certificate); err != nil { // That host may not know yet.
				return err
			}
		}
	}
	ok := false
	switch need {
	case NeedNobody:
		ok = true
	case NeedHost:
		ok = who.IsHost()
	case NeedViewer:
		ok = c.Role.Includes(pki.RoleViewer)
	case NeedOperator:
		ok = c.Role.Includes(pki.RoleOperator)
	case NeedAdmin:
		ok = c.Role.Includes(pki.RoleAdmin)
	}
	if !ok {
		return problem(http.StatusForbidden, "not allowed", fmt.Sprintf("%s may not do this; it needs %s", c.By, need.credential()))
	}
	return nil
}

// maxName bounds the name of whoever a host speaks for.
const maxName = 200

// onBehalf reads for whom a host passes a request on.
func onBehalf(header string) (name string, role pki.Role, err error) {
	at := strings.LastIndexByte(header, ';')
	if at <= 0 || at > maxName {
		return "", "", fmt.Errorf("the header %s must be name;role", client.HeaderOnBehalf)
	}
	role, err = pki.ParseRole(header[at+1:])
	return header[:at], role, err
}

// behalfFrom reads how and from where he asked. It is for the record only: what cannot
// be read is left out.
func behalfFrom(header string) (Via, string) {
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

// WhoAmI is a route that tells the asker who he is.
func WhoAmI() Route {
	return Route{
		Pattern: "GET " + client.PathWhoAmI, Need: NeedViewer, Summary: "The caller's name and role, and how it was authenticated.", Answer: client.WhoAmI{},
		Serve: func(_ context.Context, c *Call) (any, error) {
			return client.WhoAmI{Name: c.Name, Role: string(c.Role), Via: string(c.Via)}, nil
		},
	}
}

// unknownToken says whether the error is about the token itself, and not about the
// way to whoever knows it.
func unknownToken(err error) bool { return errors.Is(err, haven.ErrNotFound) }
