package join

import (
	"cmp"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
)

// repeatWindow is how long after its join a host can still use its token, with the same key, to fetch the
// response again or to withdraw the join.
const repeatWindow = 24 * time.Hour

// applicant is the request of a host that wants to join, together with the invitation that its token
// matches.
type applicant struct {
	enroll.Application
	secret  enroll.Secret
	invited ledger.Invited
	request pki.Request // zero in a preview without a key
}

func (a *applicant) joined() bool { return !a.invited.Joined.IsZero() }

// refuseToken returns a 401, so that the API logs it, counts it and slows the sender down.
func refuseToken(reason error, format string, args ...any) error {
	return &client.Error{Title: reason.Error(), Status: http.StatusUnauthorized, Detail: fmt.Sprintf(format, args...)}
}

// authenticate finds the invitation of a request's secret, and checks that the request may use it.
func (sv *Server) authenticate(q enroll.Application, now time.Time) (*applicant, error) {
	a := &applicant{Application: q}
	copy(a.secret[:], q.Secret)
	hash := []byte(a.secret.Hash())
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, i := range s.Invitations {
			if subtle.ConstantTimeCompare([]byte(i.Hash), hash) == 1 {
				a.invited = i
			}
		}
	})
	if a.invited.Host == "" || len(q.Secret) != len(a.secret) {
		return nil, refuseToken(enroll.ErrUnknownToken,
			"this cluster did not issue it, or it was revoked, replaced by a newer one, or ended by a restore; get a new one with 'haven host add'")
	}
	if len(q.Request) > 0 {
		var err error
		if a.request, err = pki.ParseRequest(q.Request); err != nil {
			return nil, api.BadRequest(err)
		}
		if a.request.Binding != a.invited.Hash {
			return nil, refuseToken(enroll.ErrUnknownToken, "the certificate signing request was not made for this token; use 'haven join'")
		}
	}
	if err := a.check(now, sv.isMember(a.invited.Host)); err != nil {
		return nil, err
	}
	if !sv.attempts.Take("", 1, now) {
		return nil, fmt.Errorf("too many hosts are joining at once: %w", haven.ErrUnavailable)
	}
	return a, nil
}

// check returns an error unless the applicant may use its invitation now.
func (a *applicant) check(now time.Time, member bool) error {
	i := a.invited
	again := fmt.Sprintf("get a new one with 'haven host add %s'", i.Host)
	sameKey := i.Key == a.request.KeyID
	switch {
	case a.Host != i.Host:
		return refuseToken(enroll.ErrWrongHost, "it was issued for %s, and this host is called %.64q; use it there, or invite this host by its name", i.Host, a.Host)
	case a.joined() && !member:
		return refuseToken(enroll.ErrUsed, "%s joined with it and has since been removed; %s", i.Host, again)
	case a.joined() && (!sameKey || now.Sub(i.Joined) > repeatWindow):
		return refuseToken(enroll.ErrUsed, "a host joined as %s at %s; to replace that host, run 'haven host remove %s' and %s",
			i.Host, i.Joined.UTC().Format(time.RFC3339), i.Host, again)
	case a.joined():
		return nil
	case i.Key != "" && !sameKey:
		return refuseToken(enroll.ErrUsed, "a host joined with it and withdrew, and only that host's key can use it again; %s", again)
	case !now.Before(i.Until):
		return refuseToken(enroll.ErrExpired, "it was valid until %s, and the master's clock shows %s; %s",
			i.Until.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339), again)
	}
	return nil
}

// address returns the management address that the applicant gets.
func (sv *Server) address(a *applicant) (netip.Addr, error) {
	fixed, _ := invitedAddress(a.invited.Invitation)
	if a.joined() {
		fixed = sv.memberAddress(a.Host)
	}
	asked := a.Address.Unmap()
	if fixed.IsValid() && asked.IsValid() && asked != fixed {
		return fixed, api.Refused("the cluster has the address %s for %s, not %s; leave --address out, or invite the host again", fixed, a.Host, asked)
	}
	addr := cmp.Or(fixed, asked, a.Detected.Unmap())
	if !addr.IsValid() {
		return addr, api.BadRequest(errors.New("the host's address is not known; give it with --address"))
	}
	return addr, nil
}
