package minicluster_test

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

func allHere(c *minicluster.Cluster) func(client.Members) bool {
	return func(m client.Members) bool {
		return len(m.Members) == len(c.Hosts()) && !slices.ContainsFunc(m.Members, func(m client.Member) bool { return m.State != "alive" })
	}
}

// TestRotateAndReload: under a running cluster the gossip key is replaced, while an agent
// restarts in the middle, and then the authority and all certificates. No agent is told
// to start anew, and all of them go on speaking with one another.
func TestRotateAndReload(t *testing.T) {
	c := startWith(t, 3, func(o *minicluster.Options) { o.Files = true })
	until(t, c, "/v1/status", "all hosts", func(s client.Status) bool { return s.Master != "" && !s.Stale && s.HostsUp == 3 })
	until(t, c, "/v1/members", "gossip", allHere(c))
	old, err := keyring.LoadGossipKeys(c.Hosts()[0].KeyFile())
	if err != nil {
		t.Fatal(err)
	}
	for ended := false; !ended; {
		step := until(t, c, client.PathKeys, "the next step", func(k client.Keys) bool { return k.Next.Do != "" }).Next
		act(t, c, client.PathKeys+"/"+step.Do, client.Act{Fingerprint: step.Fingerprint})
		if step.Do == client.KeyStepUse {
			last := c.Hosts()[2]
			last.KillAgent()
			if err := last.StartAgent(); err != nil {
				t.Fatal(err)
			}
		}
		ended = step.Ends
	}
	for _, h := range c.Hosts() {
		keys, err := keyring.LoadGossipKeys(h.KeyFile())
		if err != nil || len(keys) != 1 || keys[0].ID() == old[0].ID() {
			t.Errorf("%s has %v, %v; the old one is %v", h.ID, keys, err, old)
		}
	}
	until(t, c, "/v1/members", "gossip with the new key", allHere(c))

	newCA, err := pki.NewCA("demo", pki.DefaultCALifetime)
	if err != nil {
		t.Fatal(err)
	}
	oldClient, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	oldCA := c.Authority()
	both := append(slices.Clone(oldCA.Pair().Cert), newCA.Pair().Cert...)
	for _, turn := range []struct {
		by      *pki.CA
		believe []byte
	}{{oldCA, both}, {newCA, both}, {newCA, newCA.Pair().Cert}} {
		for _, h := range c.Hosts() {
			if err := h.Certify(turn.by, turn.believe); err != nil {
				t.Fatal(err)
			}
			if problems := h.Reload(); len(problems) > 0 {
				t.Fatal(problems)
			}
		}
	}
	c.Trust(newCA)
	// New connections between all agents: those of before last as long as nothing cuts them.
	last := c.Hosts()[2]
	last.CutNetwork(true)
	until(t, c, "/v1/hosts", "the cut", func(all []client.Host) bool {
		return slices.ContainsFunc(all, func(h client.Host) bool { return h.Host == last.ID && !h.Connected })
	})
	last.CutNetwork(false)
	until(t, c, "/v1/hosts", "all hosts with certificates of the new authority", func(all []client.Host) bool {
		return !slices.ContainsFunc(all, func(h client.Host) bool { return !h.Connected || h.Verdict != haven.VerdictHealthy })
	})
	var st client.Status
	if err := oldClient.Get(t.Context(), c.Hosts()[0].ID, "/v1/status", &st); err == nil {
		t.Error("an operator with a certificate of the old authority was served")
	}
}
