package join_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx/bmckey"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

const redfishAddress = "10.1.0.102"

// serveRedfish starts a BMC without IPMI, and with a new key.
func (s *testCluster) serveRedfish(m *simnet.Machine) *redfishtest.Service {
	bmc := must.Value(redfishtest.Serve(must.Value(m.Process().Listen("tcp", redfishAddress+":443"))(s.t), redfishtest.Config{
		Accounts: []redfishtest.Account{{Name: "haven", Password: clusterPassword, Role: redfishtest.Operator}},
	}))(s.t)
	s.t.Cleanup(func() { _ = bmc.Close() })
	return bmc
}

func TestInvitationOffersRedfishBeforeItSendsAPassword(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		bmc := s.serveRedfish(s.addMachine(redfishAddress))
		invite := func(q client.InviteAct) error {
			q.Host = "h2"
			return s.admin(s.hosts[1], client.PathInvitations, q, nil)
		}
		for name, q := range map[string]client.InviteAct{
			"IPMI is silent":    {BMC: redfishAddress},
			"a URL":             {BMC: "https://" + redfishAddress},
			"too long for IPMI": {BMC: redfishAddress, BMCPassword: strings.Repeat("x", 30)},
			"no pin":            {BMC: redfishAddress, Set: map[string]string{"fencing.devices.bmc.driver": "redfish"}},
		} {
			if e, ok := errors.AsType[*client.Error](invite(q)); !ok || e.BMCKey == nil || e.BMCKey.Pin != bmc.Pin() {
				t.Errorf("%s: %v", name, e)
			}
		}
		s.wantRefused("IPMI by request", invite(client.InviteAct{BMC: redfishAddress, Set: map[string]string{"fencing.devices.bmc.driver": "ipmi"}}), nil, "does not answer")
		s.wantRefused("wrong address", invite(client.InviteAct{BMC: "10.1.0.103"}), nil, "nothing answers Redfish")
		s.wantRefused("wrong pin", invite(client.InviteAct{BMC: redfishAddress, BMCPin: bmckey.Placeholder}), nil, "no password was sent")
		s.wantRefused("malformed pin", invite(client.InviteAct{BMC: redfishAddress, BMCPin: "abc"}), nil, "not a SHA-256")
		if sent := slices.Compact(bmc.Requests()); !slices.Equal(sent, []string{"GET /redfish/v1/"}) {
			t.Errorf("before its key was accepted, the BMC got %q", sent)
		}
		s.wantRefused("wrong password", invite(client.InviteAct{BMC: redfishAddress, BMCPin: bmc.Pin(), BMCPassword: "wrong"}), nil, "refused the credentials (HTTP status 401")
		if all := s.state(s.hosts[1]).Invitations; len(all) > 0 {
			t.Errorf("refusals left %d invitations", len(all))
		}
	})
}

func TestStatusOfAMixedClusterHasTheCommandForANewKey(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h1, h2, h3, machine := s.hosts[1], s.host(2, ""), s.host(3, clusterPassword), s.addMachine(redfishAddress)
		bmc := s.serveRedfish(machine)
		var invited client.NewInvitation
		must.NoError(s.t, s.admin(h1, client.PathInvitations, client.InviteAct{Host: h2.id, BMC: redfishAddress, BMCPin: bmc.Pin()}, &invited))
		s.join(h2, must.Value(enroll.ParseToken(invited.Token))(s.t))
		s.join(h3, s.invite(h3, client.InviteAct{}))
		must.NoError(s.t, bmc.Close())
		pin := s.serveRedfish(machine).Pin()
		fix := func() (all string) {
			var st client.Status
			must.NoError(s.t, s.admin(h1, "/v1/status", nil, &st))
			for _, p := range st.Readiness.Problems {
				if p.Cause == client.CauseFenceDevice {
					all += p.Fix
				}
			}
			return all
		}
		const key = "fencing.devices.bmc.redfish.pin"
		s.until("the status has the command", func() bool { return strings.HasSuffix(fix(), "haven config set "+key+"="+pin+" --host h2") })
		accept := func(pin string) error {
			return s.admin(h1, "/v1/config", client.SettingsAct{Set: map[string]string{"hosts.h2." + key: pin}}, nil)
		}
		s.wantRefused("another wrong pin", accept(bmckey.Placeholder), nil, "does not match the pin")
		must.NoError(s.t, accept(pin))
		s.until("the device works", func() bool { return fix() == "" })
	})
}

func TestInvitationNamesTheHostThatHasTheBMC(t *testing.T) {
	withCluster(t, true, func(s *testCluster) {
		h1, h2, bmc := s.hosts[1], s.host(2, ""), s.serveRedfish(s.addMachine(redfishAddress))
		var invited client.NewInvitation
		must.NoError(s.t, s.admin(h1, client.PathInvitations, client.InviteAct{Host: h2.id, BMC: redfishAddress, BMCPin: bmc.Pin()}, &invited))
		s.join(h2, must.Value(enroll.ParseToken(invited.Token))(s.t))
		for name, q := range map[string]client.InviteAct{
			"by IPMI":    {BMC: redfishAddress},
			"by Redfish": {BMC: redfishAddress, BMCPin: bmc.Pin()},
			"by its URL": {BMC: "https://" + redfishAddress},
		} {
			q.Host = "h3"
			s.wantRefused(name, s.admin(h1, client.PathInvitations, q, nil), nil, "of host h2")
		}
	})
}
