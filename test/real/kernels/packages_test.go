//go:build kernels

package kernels

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// packagedTimers are the settings for "haven init" that leave room for emulation.
const packagedTimers = `detection.profile=calm detection.start_up_grace=10s detection.report_interval=2s detection.suspect_after=6s
	detection.rounds=3 detection.flap_count=16 gossip.probe_interval=3s gossip.probe_timeout=1500ms gossip.gossip_interval=1s gossip.suspicion_multiplier=4
	raft.heartbeat_timeout=5s raft.election_timeout=5s raft.lease_timeout=5s raft.commit_timeout=2s`

func copyPackages(t *testing.T, share string) {
	packages, err := filepath.Glob("../../../build/packages/*.deb")
	if err != nil || len(packages) == 0 {
		t.Fatal("build/packages has no deb packages; run: make package")
	}
	local(t, ".", "cp", append(packages, share)...)
}

// runOnAll runs a script that must succeed on several machines at once.
func runOnAll(t *testing.T, machines []*machine, script string) {
	results := make(chan error, len(machines))
	for _, m := range machines {
		go func() {
			out, _, err := m.exec(t.Context(), script)
			if err != nil {
				err = fmt.Errorf("%s: %s: %w\n%s", m.name, script, err, out)
			}
			results <- err
		}()
	}
	for range machines {
		must.NoError(t, <-results)
	}
}

// initOn runs "haven init" on a host, and gives the test a token for the new cluster.
func (c *cluster) initOn(t *testing.T, h *machine, flags, settings string) {
	for setting := range strings.FieldsSeq(settings) {
		flags += " --set " + setting
	}
	t.Log(h.run(t, "haven init --cluster lab --timeout 5m --address %s %s", h.address(), flags))
	var token struct{ Secret string }
	must.NoError(t, json.Unmarshal([]byte(h.run(t, "haven token create tester --role admin -o json 2>/dev/null")), &token))
	c.etc, c.token = h.dir, "token"
	must.NoError(t, os.WriteFile(filepath.Join(c.etc, c.token), []byte(token.Secret), 0o600))
	must.NoError(t, os.WriteFile(c.etc+"/ca.pem", []byte(h.run(t, "cat /etc/haven/ca.pem")), 0o600))
}

// addHost invites another host to this one's cluster, and runs the printed command there.
func (m *machine) addHost(t *testing.T, other *machine, flags string) {
	invitation := m.run(t, "haven host add %s %s", other.name, flags)
	join := regexp.MustCompile(`haven join havenjoin\S+`).FindString(invitation)
	t.Log(other.run(t, "%s --timeout 5m --address %s; sync", join, other.address()))
}
