//go:build lab

package scenarios

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestImpostor: a machine with a member's name and certificate is refused, and the member keeps its VM.
func TestImpostor(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{hosts: 4, noLocks: true})
	s.whole()
	member, master := s.slave(), s.master()
	other := s.lab.Hosts()[slices.IndexFunc(s.lab.Hosts(), func(h *lab.Host) bool { return h != member && h != master })]
	db := s.guests(member, "db")[0]
	s.ok(other.Stop(t.Context(), "havend"))
	s.ok(other.Stop(t.Context(), "haven-helper"))
	swap := strings.NewReplacer(member.Address+",", other.Address+",", other.Address+",", member.Address+",", "cluster: lab", "cluster: lab\ndata_dir: "+lab.HostDataDir+"/new")
	for _, name := range []string{"haven.yaml", "host.pem", "host.key"} {
		data, err := os.ReadFile(member.Path("/etc/haven/" + name))
		s.ok(err)
		s.ok(os.WriteFile(other.Path("/etc/haven/"+name), []byte(swap.Replace(string(data))), 0o600))
	}
	s.ok(other.SetPrograms(t.Context(), []lab.Program{
		{Name: "second-helper", Args: []string{binaries + "/haven-helper", "--host", member.Name}},
		{Name: "second-agent", Args: []string{binaries + "/havend", "--host", member.Name}},
	}))
	ask(s, time.Minute, "/v1/status", "the impostor's address", func(st client.Status) bool {
		return st.Readiness != nil && slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
			return p.Cause == client.CauseImpostor && strings.Contains(p.Detail, other.Address)
		})
	}, other)
	for _, command := range []string{"status", "events"} {
		if out, _ := s.haven(master, command); !strings.Contains(out, "another machine") {
			t.Errorf("haven %s does not show the impostor", command)
		}
	}
	confirm := []string{"fence", "confirm", member.Name, "--reason", "machine replaced", "--by", "maria", "--yes"}
	if out, code := s.haven(master, confirm...); code == 0 || !strings.Contains(out, "two machines") {
		t.Error("the running member was confirmed off")
	}
	s.once(1, db)
	s.noPowerCommands()
}
