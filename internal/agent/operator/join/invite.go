package join

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// Lifetimes of a join token.
const (
	defaultTTL = time.Hour
	maxTTL     = 30 * 24 * time.Hour
)

// tokenAddresses is how many agents' addresses a join token contains, so that the token still works if
// some of them are down.
const tokenAddresses = 3

func (sv *Server) invite(ctx context.Context, c *api.Call) (any, error) {
	var q client.InviteAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := sv.d.Audit.Sign(&q.Act, c); err != nil {
		return nil, err
	}
	if _, err := haven.ParseHostID(string(q.Host)); err != nil {
		return nil, api.BadRequest(err)
	}
	if q.TTLSeconds < 0 || q.TTLSeconds > int(maxTTL/time.Second) {
		return nil, api.BadRequest(errors.New("a join token can be valid for 1 second to 30 days (720h)"))
	}
	if !sv.d.Consensus.IsMaster() {
		return sv.d.Audit.Forward(ctx, c, q)
	}
	sv.d.Audit.Describe(ctx, "invite "+string(q.Host))
	answer, err := sv.inviteHere(ctx, q, sv.d.Audit.Origin(c))
	if err == nil {
		sv.d.Audit.Acted(c, q.Act)
	}
	return answer, err
}

func (sv *Server) inviteHere(ctx context.Context, q client.InviteAct, origin ledger.Origin) (answer client.NewInvitation, err error) {
	if err := sv.mayInvite(q.Host); err != nil {
		return answer, err
	}
	if err := sv.importSigner(ctx); err != nil {
		return answer, err
	}
	token, err := sv.newToken(q.Host)
	if err != nil {
		return answer, err
	}
	inv, err := newInvitation(sv.d.Config.Current(), q, token.Secret)
	if err != nil {
		return answer, api.BadRequest(err)
	}
	if answer, err = sv.tryInvitation(ctx, inv, token.Secret); err != nil {
		return answer, sv.offerRedfish(ctx, q, token.Secret, err)
	}
	inv.Origin = origin
	inv.At, inv.Until = time.Now(), time.Now().Add(defaultTTL)
	if q.TTLSeconds > 0 {
		inv.Until = inv.At.Add(time.Duration(q.TTLSeconds) * time.Second)
	}
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		old, ok := s.Invitations[q.Host]
		answer.Replaced, answer.Signer = ok && viewInvitation(old, inv.At).State == "open", s.Signer != nil
	})
	if err := sv.d.Audit.Commit(ctx, ledger.InviteHost{Invitation: inv}); err != nil {
		return answer, err
	}
	answer.Invitation, answer.Token = viewInvitation(ledger.Invited{Invitation: inv}, inv.At), token.Encode()
	return answer, nil
}

// mayInvite refuses a host name that is in use. A second machine under a member's name would look like a
// reboot of the first, and Haven would restart VMs that are still running there.
func (sv *Server) mayInvite(host haven.HostID) error {
	if err := sv.checkSettingsInLedger(); err != nil {
		return err
	}
	known := sv.isMember(host)
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { known = known || s.Hosts[host] != nil })
	if known {
		return api.Refused("%s is already a host of the cluster; to replace the machine, run 'haven host remove %s' first", host, host)
	}
	return nil
}

// prepareInvitation is prepare for a host whose address may not be known yet.
func (sv *Server) prepareInvitation(ctx context.Context, inv ledger.Invitation, secret enroll.Secret) (*settings.Proposal, error) {
	addr, ok := invitedAddress(inv)
	if !ok {
		addr = placeholderAddress(sv.d.Config.Current())
	}
	return sv.prepare(ctx, inv, secret, addr)
}

// tryInvitation validates the settings with the host in them, and tests its fence devices.
func (sv *Server) tryInvitation(ctx context.Context, inv ledger.Invitation, secret enroll.Secret) (answer client.NewInvitation, err error) {
	p, err := sv.prepareInvitation(ctx, inv, secret)
	if e, ok := errors.AsType[*client.Error](err); ok && len(inv.Values) == 0 && e.Status == http.StatusBadRequest {
		cause := client.ErrorCause{Text: "the cluster's fencing needs a BMC for each hypervisor, unless it is marked as having none", Fields: []string{"bmc", "witness"}}
		err = api.BadRequest(client.WithCauses(fmt.Errorf("%s; use --bmc ADDRESS, --bmc none or --witness", e.Detail), cause))
	}
	if err != nil {
		return answer, err
	}
	// Warnings about the number of hosts do not help someone who is adding one.
	answer.Warnings = slices.DeleteFunc(p.Warnings, func(w string) bool { return len(p.New.Hosts) < 3 && strings.HasPrefix(w, "hosts: ") })
	if problem := takenBMC(p.New, inv.Host); problem != "" {
		if !inv.Untested {
			return answer, refuseUnlessForced(problem, "give the address of this host's own BMC")
		}
		answer.Warnings = append(answer.Warnings, problem)
	}
	for _, test := range sv.d.Power.TestNewHost(ctx, p.New, p.Secrets, inv.Host) {
		problem := fmt.Sprintf("fence device %s of %s, tested from %s: %s", test.Name, inv.Host, sv.d.Host, testProblem(test.Err))
		switch {
		case test.Err == nil:
			answer.Tested = append(answer.Tested, test.Name)
		case inv.Untested:
			answer.Warnings = append(answer.Warnings, problem)
		default:
			return answer, &deviceError{test: test, driver: p.New.Hosts[inv.Host].Fencing.Devices[test.Name].Driver, problem: problem}
		}
	}
	if _, err := sv.signer(); err != nil && !errors.Is(err, haven.ErrNotFound) {
		answer.Warnings = append(answer.Warnings, err.Error())
	}
	return answer, nil
}

// newToken returns a token that names this agent first, and then others that are alive.
func (sv *Server) newToken(host haven.HostID) (enroll.Token, error) {
	cfg := sv.d.Config.Current()
	pin, err := sv.d.Credentials.Pin()
	if err != nil {
		return enroll.Token{}, fmt.Errorf("find the CA of %s: %w", sv.d.Host, err)
	}
	t := enroll.Token{Cluster: cfg.Cluster, Host: host, Pin: pin, Secret: enroll.NewSecret()}
	for _, id := range append([]haven.HostID{sv.d.Host}, sv.d.Consensus.LiveHosts()...) {
		h, ok := cfg.Host(id)
		addr := netip.AddrPortFrom(h.Address, uint16(cfg.API.Port))
		if ok && len(t.Addresses) < tokenAddresses && !slices.Contains(t.Addresses, addr) {
			t.Addresses = append(t.Addresses, addr)
		}
	}
	return t, nil
}

func (sv *Server) revoke(ctx context.Context, c *api.Call) (any, error) {
	var q client.Act
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := sv.d.Audit.Sign(&q, c); err != nil {
		return nil, err
	}
	if !sv.d.Consensus.IsMaster() {
		return sv.d.Audit.Forward(ctx, c, q)
	}
	host, hash := haven.HostID(c.Path("host")), ""
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { hash = s.Invitations[host].Hash })
	if hash == "" {
		return nil, fmt.Errorf("invitation of host %q: %w", host, haven.ErrNotFound)
	}
	if err := sv.d.Audit.Commit(ctx, ledger.RevokeInvitation{Host: host, Hash: hash, By: q.By, At: time.Now()}); err != nil {
		return nil, err
	}
	sv.d.Audit.Acted(c, q)
	return client.Done{Status: "done"}, nil
}

func (sv *Server) viewInvitations(bool) (any, error) {
	out := []client.Invitation{}
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, host := range slices.Sorted(maps.Keys(s.Invitations)) {
			out = append(out, viewInvitation(s.Invitations[host], time.Now()))
		}
	})
	return out, nil
}

func viewInvitation(i ledger.Invited, now time.Time) client.Invitation {
	v := client.Invitation{Host: i.Host, State: "open", By: i.By, At: i.At, Until: i.Until}
	switch {
	case !i.Joined.IsZero():
		v.State = "used"
	case !now.Before(i.Until):
		v.State = "expired"
	case i.Key != "":
		v.State = "withdrawn"
	}
	return v
}
