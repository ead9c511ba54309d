package join

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/pki"
)

// preview returns the settings that a joining host would get, without secrets. It does not use up the token.
func (sv *Server) preview(ctx context.Context, a *applicant) (any, error) {
	addr, err := sv.address(a)
	if err != nil {
		return nil, err
	}
	v := enroll.Preview{
		Cluster: sv.d.Config.Current().Cluster, Host: a.Host, Role: haven.RoleHypervisor, Address: addr,
		Expires: a.invited.Until, Joined: a.joined(), CA: sv.d.Credentials.CA(),
	}
	cache, _ := sv.d.Settings.Latest()
	if !a.joined() {
		p, err := sv.prepare(ctx, a.invited.Invitation, a.secret, addr)
		if err != nil {
			return nil, err
		}
		if cache = p.Cache; !a.invited.Untested {
			v.Devices = sv.testDevices(ctx, p, a.Host)
		}
	}
	if cache.Settings[config.HostKey(a.Host, "role")] == string(haven.RoleWitness) {
		v.Role = haven.RoleWitness
	}
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { v.Signer = s.Signer != nil })
	cache.Secrets = nil
	v.Cache, v.Time = config.EncodeCache(cache), time.Now()
	return v, nil
}

// testDevices tests the fence devices that a proposal gives a new host.
func (sv *Server) testDevices(ctx context.Context, p *settings.Proposal, host haven.HostID) (tests []enroll.DeviceTest) {
	for _, r := range sv.d.Power.TestNewHost(ctx, p.New, p.Secrets, host) {
		tests = append(tests, enroll.DeviceTest{Device: r.Name, Power: string(r.Power), Error: testProblem(r.Err)})
	}
	return tests
}

// redeem uses a join token to add a host, and returns the host's certificate, keys and settings. All
// checks come before the commit, so that a refused request does not use up the token.
func (sv *Server) redeem(ctx context.Context, a *applicant) (any, error) {
	if a.request.KeyID == "" {
		return nil, api.BadRequest(errors.New("the request has no certificate signing request"))
	}
	if a.joined() && sv.registered(a.Host) {
		return nil, refuseToken(enroll.ErrUsed, "%s joined with it, and its agent has registered; to replace that host, run 'haven host remove %[1]s' and add it again", a.Host)
	}
	addr, err := sv.address(a)
	if err != nil {
		return nil, err
	}
	g := enroll.Grant{Address: addr, CA: sv.d.Credentials.CA()}
	if g.Certificate, err = sv.certify(a, addr); err != nil {
		return nil, err
	}
	if file := sv.d.Config.Current().Helper.PasswordFile; file != "" {
		password, err := sv.d.Secrets.File(file).Text()
		if err != nil {
			return nil, api.Refused("the master %s cannot read the helper's password: %s", sv.d.Host, err)
		}
		g.HelperPassword = []byte(password + "\n")
	}
	if a.joined() {
		sv.auditTokenUse(ctx, a, enroll.PathRedeem, fmt.Sprintf("host %s fetched its keys again", a.Host))
	} else if err := sv.admit(ctx, a, addr); err != nil {
		return nil, err
	}
	for _, key := range sv.gossipKeys() {
		g.GossipKeys = append(base64.StdEncoding.AppendEncode(g.GossipKeys, key), '\n')
	}
	cache, ok := sv.d.Settings.Latest()
	if !ok {
		return nil, fmt.Errorf("read the settings: %w", haven.ErrUnavailable)
	}
	g.Cache = config.EncodeCache(cache)
	return g, nil
}

// certify returns the applicant's certificate: the one that it brought, or a new one.
func (sv *Server) certify(a *applicant, addr netip.Addr) ([]byte, error) {
	if len(a.Certificate) > 0 {
		if err := errors.Join(a.request.Matches(a.Certificate, addr), sv.d.Credentials.CheckHostCertificate(a.Host, a.Certificate)); err != nil {
			return nil, api.Refused("the cluster does not accept this certificate: %s", err)
		}
		return a.Certificate, nil
	}
	signer, err := sv.signer()
	if errors.Is(err, haven.ErrNotFound) {
		return nil, api.Refused("the cluster has no signer; join with a certificate from your CA, or install a signer with 'haven pki signer install'")
	}
	if err != nil {
		return nil, err
	}
	return sv.sign(signer, a.Host, []netip.Addr{addr}, a.request)
}

// sign issues a certificate, and makes sure that this agent would accept it.
func (sv *Server) sign(signer *pki.Signer, host haven.HostID, addrs []netip.Addr, r pki.Request) ([]byte, error) {
	cert, err := signer.SignHost(host, addrs, r.Key, pki.SignedLifetime)
	if err == nil {
		err = sv.d.Credentials.CheckHostCertificate(host, cert)
	}
	if errors.Is(err, pki.ErrRevoked) && sv.revokedSince(host, time.Now().Add(-time.Second)) {
		return nil, fmt.Errorf("the certificates of %s were revoked at a time that the clock of %s has not passed yet: %w", host, sv.d.Host, haven.ErrUnavailable)
	}
	if err != nil {
		return nil, api.Refused("the signer cannot issue a certificate that %s accepts: %s", sv.d.Host, err)
	}
	return cert, nil
}

// revokedSince reports whether the name of a host was revoked at the given time or later.
func (sv *Server) revokedSince(host haven.HostID, at time.Time) bool {
	return sv.d.Credentials.CheckRevoked(pki.CertificateID{Name: string(host), Host: true, Issued: at}) != nil
}

// admit uses the invitation up and adds the host, in one log entry.
func (sv *Server) admit(ctx context.Context, a *applicant, addr netip.Addr) error {
	q, err := addHostRequest(a.invited.Invitation, a.secret, addr)
	if err != nil {
		return err
	}
	if a.NoWatchdog {
		if err := sv.leaveOutOfWatchdog(ctx, &q, a.Host); err != nil {
			return sv.explainRace(a, err)
		}
	}
	q.ExtraCommands = []ledger.Command{ledger.UseInvitation{Host: a.Host, Hash: a.invited.Hash, Key: a.request.KeyID, At: time.Now()}}
	if _, err := sv.d.Settings.Change(ctx, q); err != nil {
		return sv.explainRace(a, err)
	}
	sv.auditTokenUse(ctx, a, enroll.PathRedeem, fmt.Sprintf("host %s joined with the address %s", a.Host, addr))
	return nil
}

// explainRace returns the reason for a failed change. If another request used or ended the
// invitation meanwhile, the applicant is told to ask again, and then learns what happened.
func (sv *Server) explainRace(a *applicant, err error) error {
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if now := s.Invitations[a.Host]; now.Hash != a.invited.Hash || !now.Joined.Equal(a.invited.Joined) {
			err = fmt.Errorf("the invitation changed during this request: %w", haven.ErrUnavailable)
		}
	})
	return err
}

func (sv *Server) registered(host haven.HostID) (is bool) {
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { is = s.Hosts[host] != nil })
	return is
}

// withdraw undoes the join of a host whose agent has never registered.
func (sv *Server) withdraw(ctx context.Context, a *applicant) (any, error) {
	done := client.Done{Status: "done"}
	if !a.joined() {
		return done, nil // The host has withdrawn already, or its request to join never arrived.
	}
	if sv.registered(a.Host) {
		return nil, api.Refused("the agent of %s has registered; remove the host with 'haven host remove %s'", a.Host, a.Host)
	}
	text := fmt.Sprintf("host %s withdrew its join", a.Host)
	q := settings.Request{
		Unset: []string{config.HostKey(a.Host, "")}, Origin: members.OriginRemove, By: a.invited.By, Reason: text, Admin: true,
		ExtraCommands: []ledger.Command{ledger.WithdrawJoin{Host: a.Host, Hash: a.invited.Hash, Key: a.request.KeyID, At: time.Now()}},
	}
	for _, s := range a.invited.Secrets {
		q.RemoveSecrets = append(q.RemoveSecrets, s.Name)
	}
	if _, err := sv.d.Settings.Change(ctx, q); err != nil {
		return nil, sv.explainRace(a, err)
	}
	sv.auditTokenUse(ctx, a, enroll.PathWithdraw, text)
	return done, nil
}

// auditTokenUse audits, logs and notifies what a token was used for.
func (sv *Server) auditTokenUse(ctx context.Context, a *applicant, path, text string) {
	now := time.Now()
	sv.d.Log.Warn("join token used", "host", a.Host, "invited_by", a.invited.By, "what", text, "key", a.request.KeyID)
	sv.d.Notices.Notify(notify.Event{
		Kind: notify.KindOperator, Host: a.Host, Title: text, Text: text + ", invited by " + a.invited.By,
		ID: notify.NewID(notify.KindOperator, path, string(a.Host), now.UTC().Format(time.RFC3339Nano)),
	})
	act := ledger.Act{
		By: "host " + string(a.Host) + " (join token)", Reason: "invited by " + a.invited.By, At: now, What: "POST " + path,
		Host: a.Host, Agent: sv.d.Host, Outcome: ledger.OutcomeDone, Detail: text,
	}
	if err := sv.commit(ctx, ledger.RecordAct{Act: act}); err != nil {
		sv.d.Log.Warn("the use of a join token is not in the audit log", "host", a.Host, "error", err)
	}
}
