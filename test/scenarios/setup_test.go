//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

func (s *site) shell(h *lab.Host, script string) {
	s.t.Helper()
	if out, err := h.Exec(s.t.Context(), "sh", "-ec", script); err != nil {
		s.t.Fatalf("%s: %s: %v\n%s", h.Name, script, err, out)
	}
}

// failingCheck waits until the readiness has a problem with this text, and returns what the check then prints on
// the master.
func (s *site) failingCheck(master *lab.Host, text string, but ...*lab.Host) string {
	s.t.Helper()
	ask(s, 2*time.Minute, "/v1/status", text, func(st client.Status) bool {
		return slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool { return strings.Contains(p.Text(), text) })
	}, but...)
	out, code := s.haven(master, "status", "--check")
	if out = strings.Join(strings.Fields(out), " "); code == 0 || !strings.Contains(out, text) {
		s.t.Errorf("the check exits with %d: %s", code, out)
	}
	return out
}

func (s *site) passingCheck() {
	s.t.Helper()
	ask(s, 2*time.Minute, "/v1/status", "readiness", func(st client.Status) bool { return st.Readiness.State == client.ReadinessReady })
}

// TestSwitchPortWithoutJumboFrames: the check names the MTU and the host, and a failover works all the same.
func TestSwitchPortWithoutJumboFrames(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	for _, h := range s.lab.Hosts() {
		s.ok(h.SetMgmtMTU(t.Context(), 9000, 9000))
	}
	s.trusted()
	master, odd := s.master(), s.slave()
	guests := s.guests(master, "web")
	s.protected(master, guests...)
	nonces := s.noncesOf(guests...)
	s.passingCheck()

	s.ok(odd.SetMgmtMTU(t.Context(), 9000, 1500))
	s.failingCheck(master, odd.Name+": large packets to and from it are lost, although the MTU is 9000", odd)
	s.ok(master.CutPower(t.Context()))
	s.elsewhere(time.Minute, guests[0], nonces[guests[0]])
	s.once(2, guests...)
}

// TestHostLosesItsAddress: the status names the missing address, and not the data disk.
func TestHostLosesItsAddress(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	s.trusted()
	master, moved := s.master(), s.slave()
	const leased = "10.77.0.99"
	s.shell(moved, fmt.Sprintf("ip address del %s/24 dev mgmt; ip address add %s/24 dev mgmt", moved.Address, leased))
	out := s.failingCheck(master, moved.Name+": no interface has its configured address, "+moved.Address, moved)
	if regexp.MustCompile("data disk|is joining|healthy again").MatchString(out) {
		t.Errorf("the check says: %s", out)
	}
	s.shell(moved, fmt.Sprintf("ip address del %s/24 dev mgmt; ip address add %s/24 dev mgmt", leased, moved.Address))
	s.passingCheck()
	s.noPowerCommands()
}

// TestRenamedHost: after a boot with another hostname, the agent and the helper keep the host's name in the cluster.
func TestRenamedHost(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	renamed := s.slave()
	var programs []lab.Program
	for _, name := range []string{"haven-helper", "havend"} {
		s.ok(renamed.Stop(t.Context(), name))
		programs = append(programs, lab.Program{Name: name, Args: []string{"sh", "-ec", "hostname rack7; exec " + binaries + "/" + name}, RestartAfter: time.Second})
	}
	s.ok(renamed.SetPrograms(t.Context(), programs))
	s.ok(renamed.CutPower(t.Context()))
	s.ok(renamed.PowerOn(t.Context()))
	s.ok(renamed.WaitReady(t.Context()))
	boot, err := renamed.BootID()
	s.ok(err)
	ask(s, 2*time.Minute, "/v1/hosts/"+renamed.Name, "the new boot", func(h client.Host) bool { return string(h.Boot) == boot })
	s.whole()
	if p, err := renamed.Program(t.Context(), "haven-helper"); err != nil || p.Starts != 1 {
		t.Errorf("the helper: %+v, %v", p, err)
	}
}

// TestDefinitionsOnSharedStorage: libvirt's definitions are on a share that all hosts mount. A migration keeps the
// only definition, and the check names the directory.
func TestDefinitionsOnSharedStorage(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	const shared = lab.HostStorePath + "/definitions"
	for _, h := range s.lab.Hosts() {
		s.shell(h, "mkdir -p "+shared+"; rm -rf /etc/libvirt/qemu; ln -s "+shared+" /etc/libvirt/qemu")
	}
	s.trusted()
	master, source := s.master(), s.slave()
	guests := s.guests(source, "web")
	s.protected(source, guests...)
	s.failingCheck(master, "/etc/libvirt/qemu must be local, but is on shared storage ("+lab.HostStorePath+"), where the hosts overwrite")
	s.havenOK(master, "vm", "migrate", "web", master.Name, "--wait")
	s.eventually(time.Minute, "a refusal to set the definition aside", func() bool {
		log, _ := os.ReadFile(filepath.Join(s.lab.Dir(), "hosts", source.Name, "log/havend.log"))
		return strings.Contains(string(log), "/etc/libvirt/qemu is on shared storage")
	})
	s.shell(master, "test -s "+shared+"/web.xml")
}

// TestFirewallKeepsOnlyOldConnections: the voters' open connections work, but an election would need a new one.
func TestFirewallKeepsOnlyOldConnections(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	s.trusted()
	master := s.master()
	s.protected(master, s.guests(master, "web")...)
	s.passingCheck()
	s.havenOK(master, "drill", "--fail", master.Name) // The other voters call each other, and keep that connection.
	for _, h := range s.lab.Hosts() {
		if h != master {
			s.shell(h, "nft 'add table ip site; add chain ip site in { type filter hook input priority 0; }; "+
				"add rule ip site in iifname mgmt ip saddr != "+master.Address+" tcp flags & (syn | ack) == syn drop'")
		}
	}
	s.failingCheck(master, "cannot reach each other")
}
