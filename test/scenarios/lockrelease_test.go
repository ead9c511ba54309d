//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/test/lab"
)

// newReleaseSite builds a cluster whose storage keeps a dead host's locks for
// longer than any test waits. Step nfs1 drops them; step broken always fails.
func newReleaseSite(t *testing.T, watchdog string) *site {
	return newSite(t, options{
		lockLease: time.Hour,
		watchdog:  watchdog,
		own:       func(h lab.HostInfo) string { return "storage_addresses: [" + h.StorageAddress + "]" },
		moreFor: func(hosts []lab.HostInfo) string {
			return fmt.Sprintf(`lock_release:
  - {name: broken, paths: [/mnt/other], command: [/bin/false, "{host}"]}
  - {name: nfs1, paths: [%s], command: [%s, "{addresses}"]}`, lab.HostStorePath, hosts[0].DropLocksProgram)
		},
	})
}

// TestLockRelease: an isolated host keeps its locks. When it then loses power, they
// are released after the proof and its VM runs again, in spite of another step that fails.
func TestLockRelease(t *testing.T) {
	t.Parallel()
	s := newReleaseSite(t, "")
	victim := s.slave()
	g := s.guests(victim, "db")[0]
	before := s.nonce(g)

	s.ok(victim.CutMgmt())
	s.verdictAmong(time.Minute, victim, []haven.Verdict{haven.VerdictIsolated, haven.VerdictPartitioned}, victim)
	s.noLockDrops(s.lab.Hosts()...)

	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(2*time.Minute, g, before)
	s.droppedAfterProof(victim)
	s.releaseLine(victim, "lock release broken failed")
	s.alarmed(10*time.Second, "lock-release-failed", victim, "exit status 1")
	s.noLockDrops(slices.DeleteFunc(s.lab.Hosts(), func(h *lab.Host) bool { return h == victim })...)
	s.once(2, g)
}

// TestLockReleaseAfterWrongProof: an operator confirms a host dead whose agent and
// helper are gone but whose VM runs. It answers at its storage address, so its
// locks stay, and they keep a second copy of the VM from starting (P1).
func TestLockReleaseAfterWrongProof(t *testing.T) {
	t.Parallel()
	s := newReleaseSite(t, "")
	master, victim := s.master(), s.slave()
	g := s.guests(victim, "db")[0]
	s.ok(victim.KillBMC(t.Context()))
	s.ok(victim.CutMgmt())
	s.ok(victim.Pause(t.Context(), "havend"))
	s.ok(victim.Pause(t.Context(), "haven-helper"))
	s.incident(victim, victim)
	if out, code := s.haven(master, "fence", "confirm", victim.Name, "--reason", "a mistake", "--by", "maria", "--yes", "--force"); code != 0 {
		t.Fatalf("fence confirm ended with %d: %s", code, out)
	}
	s.releaseLine(victim, "lock release nfs1 was abandoned: the host answers on the network, at "+victim.StorageAddress)
	s.vm(time.Minute, g, "held by its lock", func(v client.VM) bool { return v.Hold.Reason == haven.HoldLocked }, victim)
	s.noLockDrops(s.lab.Hosts()...)
	j, err := g.Journal()
	s.ok(err)
	if j.Boots != 1 || j.Conflicts != 0 {
		t.Errorf("P1: %d boots, %d conflicts", j.Boots, j.Conflicts)
	}
}

// TestLockReleaseAfterWatchdog: the master and its BMC lose power together. The next
// master proves it dead by its watchdog, and then releases its locks.
func TestLockReleaseAfterWatchdog(t *testing.T) {
	t.Parallel()
	s := newReleaseSite(t, "timeout: 3s, silence: 8s")
	victim := s.master()
	g := s.guests(victim, "db")[0]
	before := s.nonce(g)
	s.waitArmed(victim)
	s.ok(victim.CutMains(t.Context()))
	s.elsewhere(2*time.Minute, g, before)
	if in := s.droppedAfterProof(victim); in.Proof.Kind != haven.ProofWatchdog {
		t.Errorf("the proof is by %s", in.Proof.Kind)
	}
	s.once(2, g)
}

// TestBrokenReleaseStep: status, plan and doctor tell of a step whose test fails, and count on it once
// it is repaired. No test drops a lock.
func TestBrokenReleaseStep(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{moreFor: func(hosts []lab.HostInfo) string {
		return fmt.Sprintf(`lock_release: [{name: filer, paths: [%s], command: [%s, "{host}"], test_command: [/bin/cat, %[1]s/key]}]`,
			lab.HostStorePath, hosts[0].DropLocksProgram)
	}})
	warns := func(st client.Status) bool {
		return slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool { return p.Cause == client.CauseLockRelease })
	}
	h := s.slave()
	s.guests(h, "db")
	ask(s, time.Minute, "/v1/status", "a warning", warns)
	s.lockFinding(doctor.Warn, "its test failed", h)
	s.says(h, "key: No such file", "status")
	s.says(h, "plus an unknown wait for locks", "plan", "--fail", h.Name)

	s.ok(os.WriteFile(s.lab.ExportDir()+"/key", nil, 0o600))
	ask(s, 2*time.Minute, "/v1/status", "no warning", func(st client.Status) bool { return !warns(st) })
	s.says(h, "passed its test", "plan", "--fail", h.Name)
	s.noLockDrops(s.lab.Hosts()...)
}

// droppedAfterProof checks that step nfs1 dropped a host's locks, and not before the proof.
func (s *site) droppedAfterProof(h *lab.Host) client.Incident {
	s.t.Helper()
	in := s.releaseLine(h, "lock release nfs1 succeeded")
	drops, err := h.LockDrops()
	s.ok(err)
	if len(drops) == 0 || drops[0].Before(in.Proof.At) {
		s.t.Fatalf("locks were dropped at %v, the proof is of %s", drops, in.Proof.At)
	}
	s.t.Logf("the locks were dropped %s after the proof", drops[0].Sub(in.Proof.At).Round(time.Millisecond))
	return in
}

// releaseLine waits for a line in the newest incident of a host.
func (s *site) releaseLine(h *lab.Host, text string) client.Incident {
	s.t.Helper()
	return ask(s, time.Minute, "/v1/incidents/"+string(s.incident(h, h).ID), text, func(in client.Incident) bool {
		return slices.ContainsFunc(in.Timeline, func(e client.TimelineEntry) bool { return strings.Contains(e.What, text) })
	}, h)
}

func (s *site) noLockDrops(hosts ...*lab.Host) {
	s.t.Helper()
	for _, h := range hosts {
		drops, err := h.LockDrops()
		s.ok(err)
		if len(drops) > 0 {
			s.t.Errorf("the locks of %s were dropped at %v, while it was running", h.Name, drops)
		}
	}
}
