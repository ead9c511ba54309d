//go:build lab

package scenarios

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/test/lab"
)

// TestLockLease: a dead host's image lock holds its VM as disk-locked until the lease ends.
// Beforehand, doctor shows that locks work between the hosts.
func TestLockLease(t *testing.T) {
	t.Parallel()
	const lease = 25 * time.Second
	s := newSite(t, options{lockLease: lease})
	victim := s.slave()
	g := s.guests(victim, "vm1")[0]
	s.lockFinding(doctor.OK, "is seen and respected", s.but(victim)...)
	// Asked about one host, doctor tests from that host's side. It exits with 5 here, because
	// the lab's hosts have no systemd units.
	out, _ := victim.Exec(t.Context(), binaries+"/haven", "doctor", "--all", victim.Name)
	if t.Log(out); !strings.Contains(out, "locks: "+victim.Name+": tested: a lock that") {
		t.Errorf("doctor shows no lock test of %s", victim.Name)
	}
	// The lab's storage calls itself GlusterFS, for which Haven has no figure.
	s.lockFinding(doctor.Warn, "for an unknown time", victim)
	s.says(victim, "plus an unknown wait for locks", "plan", "--fail", victim.Name)

	before, cut := s.nonce(g), time.Now()
	s.ok(victim.CutPower(t.Context()))
	s.vm(time.Minute, g, "held for its lock", func(v client.VM) bool { return v.Hold.Reason == haven.HoldLocked }, victim)
	s.elsewhere(2*time.Minute, g, before)
	took := time.Since(cut)
	t.Logf("with a lease of %s the VM wrote again after %s", lease, took.Round(100*time.Millisecond))
	if took < lease {
		t.Error("it ran before the lease ended")
	}
	s.settled(time.Minute, victim)
	s.once(2, g)
}

// TestLocksNotShared: doctor finds out by its test that locks stay on each host, although
// no mount option says so. Hung storage makes the test "not tested", and leaves no file.
func TestLocksNotShared(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{noLocks: true})
	holder := s.slave()
	s.guests(holder, "vm1")
	peers := s.but(holder)
	s.lockFinding(doctor.Warn, "has no effect here", peers...)

	s.ok(peers[0].Storage(t.Context(), lab.StorageHang))
	s.lockFinding(doctor.Warn, "was not tested: the storage did not answer", peers[0])
	s.ok(peers[0].Storage(t.Context(), lab.StorageOK))
	s.ok(holder.Storage(t.Context(), lab.StorageHang))
	s.lockFinding(doctor.Warn, "was not tested: the storage did not answer", holder)
	s.ok(holder.Storage(t.Context(), lab.StorageOK))
	s.lockFinding(doctor.Warn, "has no effect here", peers...)
	s.noProbeFiles()
	s.noPowerCommands()
}

// TestRootSquash: store init names the command that makes it work, and heartbeats, the lock
// test and a failover work as the squashed user. Plan and drill count on the release step.
func TestRootSquash(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{rootSquash: true, moreFor: func(hosts []lab.HostInfo) string {
		return fmt.Sprintf(`lock_release: [{name: filer, paths: [%s], command: [%s, "{host}"], test_command: [/usr/bin/test, -x, %[2]s]}]`, lab.HostStorePath, hosts[0].DropLocksProgram)
	}})
	initStore := func() error {
		_, err := s.lab.Host(1).Exec(t.Context(), binaries+"/haven", "store", "init", "nfs1")
		return err
	}
	// First the directory is missing; then it was made on the server, but for root.
	for _, then := range []string{`mkdir "$1"`, `eval "$0"`} {
		err := initStore()
		if err == nil || !strings.Contains(err.Error(), "root_squash") {
			t.Fatalf("store init: %v, want an error that names root_squash", err)
		}
		t.Log(err)
		_, command, _ := strings.Cut(err.Error(), "then try again: ")
		dir := s.lab.ExportDir() + "/.haven"
		if !strings.HasSuffix(command, " "+dir) {
			t.Fatalf("the command %q is not for %s", command, dir)
		}
		s.ok(exec.CommandContext(t.Context(), "sh", "-c", then, command, dir).Run())
	}
	s.ok(initStore())

	victim := s.slave() // waits for the heartbeats of all hosts
	g := s.guests(victim, "vm1")[0]
	s.lockFinding(doctor.OK, "is seen and respected", s.but(victim)...)
	s.lockFinding(doctor.OK, `the lock_release step "filer"`, victim)
	s.noProbeFiles()
	s.says(victim, "the last about 8s after the host", "plan", "--fail", victim.Name) // 3 s and the guess for a start
	s.says(victim, "dead host's locks on /srv end", "drill", "--fail", victim.Name)

	before := s.nonce(g)
	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(time.Minute, g, before)
	s.settled(time.Minute, victim)
	s.once(2, g)
}

// lockFinding waits until doctor's check "locks" has a finding about exactly these hosts.
func (s *site) lockFinding(weight doctor.Weight, text string, hosts ...*lab.Host) {
	s.t.Helper()
	var want []haven.HostID
	for _, h := range hosts {
		want = append(want, haven.HostID(h.Name))
	}
	s.eventually(time.Minute, fmt.Sprintf("the finding %q about %v", text, want), func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
		defer cancel()
		var r doctor.Report
		s.ok(s.api.Get(ctx, "h1", "/v1/doctor", &r))
		return slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool {
			if f.Check == "locks" {
				s.t.Logf("%s %v: %s", f.Weight, f.Hosts, f.Found)
			}
			return f.Check == "locks" && f.Weight == weight && strings.Contains(f.Found, text) && slices.Equal(f.Hosts, want)
		})
	})
}

// says runs the operator's tool on a host and looks for a text in its output.
func (s *site) says(h *lab.Host, text string, args ...string) {
	s.t.Helper()
	out, err := h.Exec(s.t.Context(), append([]string{binaries + "/haven"}, args...)...)
	s.ok(err)
	s.t.Log(out)
	if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
		s.t.Errorf("haven %s does not say %q", args[0], text)
	}
}

func (s *site) noProbeFiles() {
	s.t.Helper()
	s.eventually(30*time.Second, "the probe files to be removed", func() bool {
		top, _ := filepath.Glob(s.lab.ExportDir() + "/.haven-lock-test-*")
		inStore, _ := filepath.Glob(s.lab.ExportDir() + "/.haven/.haven-lock-test-*")
		return len(top)+len(inStore) == 0
	})
}
