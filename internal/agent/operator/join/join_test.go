package join_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/pki/seal"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
)

func (s *testCluster) listed(id haven.HostID) bool {
	return slices.Contains(config.Settings(s.state(s.hosts[1]).Settings.Values).Hosts(), id)
}

func TestJoinWorksAfterTheFirstHostIsGone(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		const ownPassword = "second-bmc-secret"
		h1, h2, h3, h4 := s.hosts[1], s.host(2, ownPassword), s.host(3, ""), s.host(4, clusterPassword)
		token := s.invite(h2, client.InviteAct{BMCPassword: ownPassword, Zone: "rack2"})
		p, err := must.Value(s.dial(h2, token))(s.t).Preview(s.t.Context(), enroll.Applicant{})
		must.NoError(s.t, err)
		if p.Address != h2.addr || !p.Signer || !slices.Equal(p.Devices, []enroll.DeviceTest{{Device: "bmc", Power: "on"}}) ||
			!bytes.Contains(p.Cache, []byte("rack2")) || bytes.Contains(p.Cache, []byte(`"secrets"`)) || s.listed("h2") {
			t.Errorf("preview: %+v, cache %s", p, p.Cache)
		}
		s.join(h2, token)
		s.join(h3, s.invite(h3, client.InviteAct{Witness: true}))
		if _, err := os.Stat(pki.SignerFile(h1.dir)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the signer's file is still on the first host: %v", err)
		}
		if password := must.Value(os.ReadFile(filepath.Join(h3.dir, "helper.password")))(s.t); string(password) != helperPassword+"\n" {
			t.Errorf("the helper's password arrived as %q", password)
		}

		// The signer must survive the removal of the gossip key that sealed it.
		old := seal.KeyIDOf(s.state(h1).Signer.Sealed)
		s.until("all hosts vote", func() bool {
			var raft json.RawMessage
			return s.admin(h1, "/v1/raft", nil, &raft) == nil && bytes.Count(raft, []byte(`"voter":true`)) == 3
		})
		key := bytes.Repeat([]byte{9}, 32)
		next := seal.KeyIDOf(must.Value(config.SealSecret([][]byte{key}, "x", config.NewSecret("x")))(s.t))
		must.NoError(s.t, s.admin(h1, "/v1/keys/install", client.Act{Key: key}, nil))
		must.NoError(s.t, s.admin(h1, "/v1/keys/use", client.Act{Fingerprint: next}, nil))
		must.NoError(s.t, s.admin(h1, "/v1/keys/remove", client.Act{Fingerprint: old}, nil))

		token = s.invite(h4, client.InviteAct{})
		h1.stop()
		h1.machine.PowerOff()
		g, err := s.redeem(h4, token, enroll.Applicant{})
		must.NoError(s.t, err)
		s.start(h4, g)
		s.until("h4 is registered", func() bool { return s.state(h2).Hosts["h4"] != nil })

		var audit json.RawMessage
		must.NoError(s.t, s.admin(h2, client.PathAudit, nil, &audit))
		if !bytes.Contains(audit, []byte("host h4 joined with the address 10.0.0.4")) {
			t.Errorf("the audit log lacks the join: %s", audit)
		}
		all := s.logged() + string(audit) + string(must.Value(json.Marshal(s.state(h2)))(s.t))
		for _, secret := range []string{ownPassword, helperPassword, "PRIVATE KEY", token.Encode(), string(must.Value(json.Marshal(token.Secret[:]))(s.t))} {
			if strings.Contains(all, secret) {
				t.Errorf("%q is in a log or in the ledger", secret)
			}
		}
	})
}

func TestInvalidJoinTokensAreRefused(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h := s.host(2, clusterPassword)
		try := func(what string, token enroll.Token, a enroll.Applicant, is error, text string) {
			t.Helper()
			_, err := s.redeem(h, token, a)
			s.wantRefused(what, err, is, text)
		}
		expired := s.invite(h, client.InviteAct{TTLSeconds: 2})
		time.Sleep(2 * time.Second)
		try("expired", expired, enroll.Applicant{}, enroll.ErrExpired, "haven host add h2")
		revoked := s.invite(h, client.InviteAct{})
		try("replaced", expired, enroll.Applicant{}, enroll.ErrUnknownToken, "replaced")
		must.NoError(s.t, s.admin(s.hosts[1], client.PathInvitations+"/h2/revoke", client.Act{}, nil))
		try("revoked", revoked, enroll.Applicant{}, enroll.ErrUnknownToken, "revoked")

		token := s.invite(h, client.InviteAct{Address: "10.0.0.2"})
		forged, renamed, otherCA, otherCluster := token, token, token, token
		forged.Secret, renamed.Host, otherCA.Pin, otherCluster.Cluster = enroll.NewSecret(), "h9", pki.Pin{1}, "test"
		try("forged", forged, enroll.Applicant{}, enroll.ErrUnknownToken, "did not issue")
		try("renamed", renamed, enroll.Applicant{}, enroll.ErrWrongHost, "issued for h2")
		try("on another host", token, enroll.Applicant{Host: "h9"}, enroll.ErrWrongHost, "issued for h2")
		try("another CA", otherCA, enroll.Applicant{}, enroll.ErrWrongCA, "was not sent")
		try("another cluster", otherCluster, enroll.Applicant{}, enroll.ErrWrongCA, "cluster test")
		try("another address", token, enroll.Applicant{Address: netip.MustParseAddr("10.0.0.9")}, nil, "has the address 10.0.0.2")
		if s.listed("h2") {
			t.Fatal("a refused token added the host")
		}

		// Of two keys that race, one wins. It can repeat its request, and the other cannot.
		keys := [][]byte{h.key, must.Value(pki.NewHostKey())(s.t)}
		errs := make([]error, 2)
		var both sync.WaitGroup
		for i, key := range keys {
			both.Go(func() { _, errs[i] = s.redeem(h, token, enroll.Applicant{Key: key}) })
		}
		both.Wait()
		winner := slices.Index(errs, nil)
		if winner < 0 || !errors.Is(errs[1-winner], enroll.ErrUsed) {
			t.Fatalf("two keys at once: %v", errs)
		}
		h.key = keys[winner]
		s.join(h, token)
		try("used", token, enroll.Applicant{Key: keys[1-winner]}, enroll.ErrUsed, "a host joined as h2")
		s.wantRefused("withdrawal of a running host", must.Value(s.dial(h, token))(s.t).Withdraw(s.t.Context(), enroll.Applicant{Key: h.key}), nil, "haven host remove h2")
	})
}

func TestInvitationsAreChecked(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		s.host(2, "another-password")
		for text, q := range map[string]client.InviteAct{
			"already a host":           {Host: "h1", BMC: "10.1.0.2"},
			"fence device bmc of h2":   {Host: "h2", BMC: "10.1.0.2"},
			"fence device bmc of h7":   {Host: "h7", BMC: "10.1.0.7"},
			"10.1.0.1":                 {Host: "h2", BMC: "10.1.0.1"},
			"10.0.0.1":                 {Host: "h2", Witness: true, Address: "10.0.0.1"},
			"--bmc ADDRESS":            {Host: "h2"},
			"takes no BMC":             {Host: "h2", Witness: true, BMC: "10.1.0.2"},
			"want an IP address":       {Host: "h2", Witness: true, Address: "h2.example.com"},
			"zone":                     {Host: "h2", Witness: true, Set: map[string]string{"zome": "a"}},
			"30 days":                  {Host: "h2", Witness: true, TTLSeconds: 1 << 30},
			"password_file":            {Host: "h2", BMC: "10.1.0.2", Set: map[string]string{"fencing.devices.bmc.password_file": "secret:signer/key"}},
			"named, but not set: sign": {Host: "h2", BMC: "10.1.0.2", Set: map[string]string{"fencing.devices.bmc.password_file": "secret:signer"}},
		} {
			s.wantRefused(text, s.admin(s.hosts[1], client.PathInvitations, q, nil), nil, text)
		}
		if n := len(s.state(s.hosts[1]).Invitations); n != 0 {
			t.Errorf("%d refused invitations were recorded", n)
		}
		must.NoError(s.t, s.admin(s.hosts[1], client.PathInvitations, client.InviteAct{Host: "h3", BMC: "none"}, nil))
		s.join(s.hosts[2], s.invite(s.hosts[2], client.InviteAct{Force: true}))
	})
}

func TestOnlyTheApplicantCanWithdrawAJoin(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h := s.host(2, "own-password")
		token, own, other := s.invite(h, client.InviteAct{BMCPassword: "own-password"}), enroll.Applicant{Key: h.key}, enroll.Applicant{Key: must.Value(pki.NewHostKey())(s.t)}
		c := must.Value(s.dial(h, token))(s.t)
		g := must.Value(c.Redeem(s.t.Context(), own))(s.t)
		s.wantRefused("withdrawal by another key", c.Withdraw(s.t.Context(), other), enroll.ErrUsed, "")
		must.NoError(s.t, errors.Join(c.Withdraw(s.t.Context(), own), c.Withdraw(s.t.Context(), own)))
		if secrets := s.state(s.hosts[1]).Settings.Secrets; s.listed("h2") || len(secrets) != 1 {
			t.Fatalf("after the withdrawal: listed %v, %d secrets", s.listed("h2"), len(secrets))
		}
		_, err := c.Redeem(s.t.Context(), other)
		s.wantRefused("another key after a withdrawal", err, enroll.ErrUsed, "withdrew")
		former := must.Value(pki.NewCredentials("prod", g.CA, pki.Pair{Cert: g.Certificate, Key: h.key}))(s.t)
		renewal := peer.RenewRequest{Request: must.Value(pki.NewRequest("prod", "h2", h.addr, h.key))(s.t), Present: g.Certificate}
		s.wantRefused("renewal of a former member", s.as(former, s.hosts[1], peer.PathRenewCertificate, renewal, nil), nil, "")
		must.Value(c.Redeem(s.t.Context(), own))(s.t)
		must.NoError(s.t, c.Withdraw(s.t.Context(), own))

		h.key = other.Key // Another machine takes the name.
		s.join(h, s.invite(h, client.InviteAct{BMCPassword: "own-password"}))
	})
}

func TestClusterWithCompanyCACanAdoptASigner(t *testing.T) {
	withCluster(t, false, func(s *testCluster) {
		h1, h2 := s.hosts[1], s.host(2, clusterPassword)
		token := s.invite(h2, client.InviteAct{})
		_, err := s.redeem(h2, token, enroll.Applicant{})
		s.wantRefused("no certificate", err, nil, "has no signer")
		foreign := must.Value(pki.NewCA("prod", time.Hour))(s.t)
		for text, pair := range map[string]pki.Pair{
			"unknown authority":       must.Value(foreign.IssueHost("h2", []netip.Addr{h2.addr}, time.Hour))(s.t),
			"haven://prod/host/h2":    must.Value(s.ca.IssueHost("h1", []netip.Addr{h2.addr}, time.Hour))(s.t),
			"IP:10.0.0.2":             must.Value(s.ca.IssueHost("h2", nil, time.Hour))(s.t),
			"not for this host's key": {Cert: must.Value(s.ca.IssueHost("h2", []netip.Addr{h2.addr}, time.Hour))(s.t).Cert},
		} {
			_, err := s.redeem(h2, token, enroll.Applicant{Key: pair.Key, Certificate: pair.Cert})
			s.wantRefused(text, err, nil, text)
		}
		second := netip.MustParseAddr("10.9.0.2")
		pair := must.Value(s.ca.IssueHost("h2", []netip.Addr{h2.addr, second}, 40*24*time.Hour))(s.t)
		h2.key = pair.Key
		s.start(h2, must.Value(s.redeem(h2, token, enroll.Applicant{Certificate: pair.Cert}))(s.t))
		s.until("h2 is registered", func() bool { return s.state(h1).Hosts["h2"] != nil })

		install := func(p pki.Pair) (v client.Signer, err error) {
			err = s.admin(h2, client.PathSigner, client.SignerAct{Certificate: string(p.Cert), PrivateKey: string(p.Key)}, &v)
			return v, err
		}
		_, err = install(s.ca.Pair())
		s.wantRefused("the root as signer", err, nil, "OU=haven host signer")
		must.NoError(s.t, os.WriteFile(filepath.Join(h1.dir, "ca.pem"), slices.Concat(s.ca.Pair().Cert, foreign.Pair().Cert), 0o600))
		must.NoError(s.t, h1.creds.Reload())
		_, err = install(must.Value(foreign.IssueSigner(time.Hour))(s.t))
		s.wantRefused("a signer that only the master trusts", err, nil, "the first is h2")

		if v := must.Value(install(must.Value(s.ca.IssueSigner(60 * 24 * time.Hour))(s.t)))(s.t); !strings.Contains(v.Problem, "replace it") {
			t.Errorf("a signer with 60 days left: %+v", v)
		}
		s.until("h2 renews by itself", func() bool { return !bytes.Equal(h2.creds.Certificate(), pair.Cert) })
		s.until("the master warns", func() bool { return strings.Contains(s.logged(), "the signer needs attention") })
		saved := must.Value(pki.LoadServerCertificate(filepath.Join(h2.dir, "host.pem"), filepath.Join(h2.dir, "host.key")))(s.t)
		if !saved.Leaf.NotAfter.Equal(h2.creds.NotAfter()) || saved.Leaf.VerifyHostname(second.String()) != nil ||
			bytes.HasPrefix(must.Value(os.ReadFile(filepath.Join(h2.dir, "host.key")))(s.t), pair.Key) {
			t.Errorf("the files lack the new certificate, its second address or a new key")
		}

		must.Value(install(must.Value(s.ca.IssueSigner(pki.DefaultCALifetime))(s.t)))(s.t)
		h1.agent.Reload(nil)
		h2.agent.Reload(nil)
		s.until("both move to the new signer", func() bool {
			return time.Until(h1.creds.NotAfter()) > 364*24*time.Hour && time.Until(h2.creds.NotAfter()) > 364*24*time.Hour
		})
		must.NoError(s.t, s.as(h2.creds, h1, "/v1/status", nil, nil))
	})
}

func TestReplacedHostJoinsAgain(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		old, replacement := s.host(2, ""), s.host(3, "")
		token := s.invite(old, client.InviteAct{Witness: true})
		s.join(old, token)
		must.NoError(s.t, s.admin(s.hosts[1], "/v1/hosts/h2/remove", client.Act{Reason: "replaced"}, nil))
		s.until("h2 is removed", func() bool { return !s.listed("h2") })
		old.stop()
		_, err := s.redeem(old, token, enroll.Applicant{})
		s.wantRefused("the token of a removed host", err, enroll.ErrUsed, "has since been removed")
		replacement.id = old.id
		s.world = world.New(func(string) {})
		s.join(replacement, s.invite(replacement, client.InviteAct{Witness: true}))
	})
}
