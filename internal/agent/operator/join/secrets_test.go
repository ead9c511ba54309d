package join_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/pki/seal"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func (s *testCluster) reloadKeys(h *host, keys ...[]byte) error {
	var text []byte
	for _, key := range keys {
		text = append(base64.StdEncoding.AppendEncode(text, key), '\n')
	}
	must.NoError(s.t, os.WriteFile(filepath.Join(h.dir, "gossip.key"), text, 0o600))
	return errors.Join(h.agent.Reload(nil)...)
}

func (s *testCluster) asRole(role pki.Role, to *host, path string, in, out any) error {
	return s.as(must.Value(pki.NewCredentials("prod", s.ca.Pair().Cert, must.Value(s.ca.IssueOperator("maria", role, time.Hour))(s.t)))(s.t), to, path, in, out)
}

func TestRotationByFilesKeepsSecrets(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h1, h2, h3 := s.hosts[1], s.host(2, ""), s.host(3, clusterPassword)
		s.join(h2, s.invite(h2, client.InviteAct{Witness: true}))
		old, next := bytes.Repeat([]byte{7}, 32), bytes.Repeat([]byte{9}, 32)
		sealer := func() string { return seal.KeyIDOf(s.state(h1).Settings.Secrets["bmc"].Data) }
		was := sealer()
		must.NoError(s.t, errors.Join(s.reloadKeys(h1, old, next), s.reloadKeys(h1, next, old)))
		time.Sleep(6 * time.Second)
		if sealer() != was {
			t.Fatal("a secret was sealed under a key that h2 lacks")
		}
		for _, h := range s.hosts {
			if h.agent != nil {
				s.wantRefused("dropping the key too early", s.reloadKeys(h, next), nil, was+" still encrypts secrets")
			}
		}
		must.NoError(s.t, errors.Join(s.reloadKeys(h2, old, next), s.reloadKeys(h2, next, old)))
		s.until("the old key can go", func() bool { return s.reloadKeys(h1, next) == nil && s.reloadKeys(h2, next) == nil })
		s.join(h3, s.invite(h3, client.InviteAct{})) // This needs the signer, and opens the secrets with the new key alone.
	})
}

func TestRedeemingAgainNeedsTheKeyAndIsAudited(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h1, h2 := s.hosts[1], s.host(2, "")
		token := s.invite(h2, client.InviteAct{Witness: true})
		must.Value(s.redeem(h2, token, enroll.Applicant{}))(s.t)
		forCA := enroll.Application{Host: h2.id, Secret: token.Secret[:], Request: must.Value(pki.NewRequest("prod", h2.id, h2.addr, h2.key))(s.t)}
		s.wantRefused("the request for a company CA", s.asRole(pki.RoleViewer, h1, enroll.PathRedeem, forCA, nil), nil, "not made for this token")
		s.join(h2, token)
		var audit json.RawMessage
		if must.NoError(s.t, s.admin(h1, client.PathAudit, nil, &audit)); !bytes.Contains(audit, []byte("host h2 fetched its keys again")) {
			t.Errorf("the audit log lacks the repetition: %s", audit)
		}
		_, err := s.redeem(h2, token, enroll.Applicant{})
		s.wantRefused("after the registration", err, enroll.ErrUsed, "has registered")
	})
}

func TestOnlyAdminsReadArgumentsAndOptions(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h1, h2 := s.hosts[1], s.host(2, "")
		s.join(h2, s.invite(h2, client.InviteAct{Witness: true}))
		const option = "fencing.devices.pdu.command.options.pin"
		must.NoError(s.t, s.admin(h1, client.PathConfig, client.SettingsAct{Set: map[string]string{
			"fencing.devices.pdu":   "{driver: command, command: {program: /bin/pdu, style: fence-agents, options: {pin: hunter2}}}",
			"fencing.devices.strip": "{driver: command, command: {program: /bin/strip, exit_off: 11, arguments: [-P, hunter2, '{action}', '{host}']}}",
		}}, nil))
		for _, h := range []*host{h1, h2} {
			for _, path := range []string{client.PathConfig, client.PathConfig + "?host=h1", client.PathConfigHistory, client.PathConfigHistory + "?limit=2"} {
				for _, role := range []pki.Role{pki.RoleViewer, pki.RoleOperator, pki.RoleAdmin} {
					var answer json.RawMessage
					must.NoError(s.t, s.asRole(role, h, path, nil, &answer))
					if bytes.Contains(answer, []byte("hunter2")) != (role == pki.RoleAdmin) || !bytes.Contains(answer, []byte(option)) {
						t.Errorf("%s reads %s at %s: %s", role, path, h.id, answer)
					}
				}
			}
		}
		err := s.asRole(pki.RoleOperator, h2, client.PathConfig, client.SettingsAct{Changes: []client.SettingChange{{Key: option, Old: "a", New: "b"}}}, nil)
		if err == nil || !strings.Contains(err.Error(), "admin role") {
			t.Errorf("an operator's conflicting change: %v", err)
		}
		s.wantRefused("a masked value", s.admin(h1, client.PathConfig, client.SettingsAct{Set: map[string]string{option: config.Masked}}, nil), nil, "only an admin can read")
	})
}
