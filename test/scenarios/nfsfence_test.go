//go:build lab

package scenarios

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// newNFSFenceSite builds a cluster with driver nfs. Its storage keeps a dead host's
// locks for longer than any test waits, and also holds the heartbeats.
func newNFSFenceSite(t *testing.T) *site {
	s := newSite(t, options{
		lockLease: time.Hour,
		fencing:   "limit: {count: 100, window: 1h}",
		own:       func(h lab.HostInfo) string { return "storage_addresses: [" + h.StorageAddress + "]" },
		storageDeviceFor: func(h lab.HostInfo) string {
			return fmt.Sprintf("driver: nfs, nfs: {command: [%s]}, covers: {paths: [%s]}", h.NFSFenceProgram, lab.HostStorePath)
		},
	})
	s.whole()
	return s
}

// TestMainsLostNFS: a host loses its power together with its BMC. The NFS server denies
// it, its VM restarts, and it is let back in after it has booted (P1, P2).
func TestMainsLostNFS(t *testing.T) {
	s := newNFSFenceSite(t)
	var took []time.Duration
	for i := range runs(t) {
		victim := s.slave()
		g := s.guests(victim, fmt.Sprint("db-", i))[0]
		before := s.nonce(g)
		lost := time.Now()
		s.ok(victim.CutMains(t.Context()))
		first := s.elsewhere(time.Minute, g, before).At
		took = append(took, first.Sub(lost))
		s.deniedBetween(victim, lost, first)

		s.bootAfterMainsLoss(victim)
		s.readmittedByNFS(victim)
		s.once(2, g)
		s.remove(g)
		s.settled(time.Minute)
	}
	t.Logf("MAINS LOST, NFS, ms from the fault to the first write: %s n=%d", spread(took, func(d time.Duration) time.Duration { return d }), len(took))
}

// TestCutOffHostNFS: a host loses all its networks and its BMC, and its VM keeps running.
// The write that it had queued fails, and it is let back in only after its copy is stopped (P1).
func TestCutOffHostNFS(t *testing.T) {
	t.Parallel()
	s := newNFSFenceSite(t)
	victim := s.slave()
	g := s.guests(victim, "db")[0]
	before := s.nonce(g)
	boot, err := victim.BootID()
	s.ok(err)

	lost := time.Now()
	s.ok(victim.UnplugBMC(t.Context()))
	s.ok(victim.Storage(t.Context(), lab.StorageHang))
	s.ok(victim.CutStor())
	s.ok(victim.CutOOB())
	s.ok(victim.CutMgmt())
	s.deniedBetween(victim, lost, s.elsewhere(time.Minute, g, before).At)

	s.ok(victim.Storage(t.Context(), lab.StorageOK))
	if state, err := g.State(t.Context(), victim); err != nil || state != "running" {
		t.Fatalf("the old copy is %q, %v; want running", state, err)
	}
	if _, err := victim.Exec(t.Context(), "touch", g.DiskPath()); err == nil {
		t.Error("the denied host can write")
	}

	s.ok(victim.HealStor(t.Context()))
	s.ok(victim.HealOOB(t.Context()))
	s.ok(victim.HealMgmt(t.Context()))
	s.eventually(time.Minute, victim.Name+" to be let back in", func() bool { return s.lastAccessChange(victim).Command == "admit" })
	if state, err := g.State(t.Context(), victim); err == nil && state != "shut off" {
		t.Errorf("P1: the host was let back in while its copy is %s", state)
	}
	s.ok(victim.HealBMC(t.Context()))
	s.readmittedByNFS(victim)
	s.once(2, g)
	if now, err := victim.BootID(); err != nil || now != boot {
		t.Errorf("the host has rebooted: %v", err)
	}
}

func (s *site) lastAccessChange(h *lab.Host) lab.PowerCommand {
	s.t.Helper()
	changes, err := h.AccessChanges()
	s.ok(err)
	if len(changes) == 0 {
		return lab.PowerCommand{}
	}
	return changes[len(changes)-1]
}

// deniedBetween checks that the host, and no other, was denied after a fault and before
// its VM wrote elsewhere, and that this was the proof.
func (s *site) deniedBetween(h *lab.Host, fault, write time.Time) {
	s.t.Helper()
	for _, other := range s.lab.Hosts() {
		last := s.lastAccessChange(other)
		if denied := last.Command == "deny" && last.At.After(fault) && last.At.Before(write); denied != (other == h) {
			s.t.Errorf("the last access change of %s is %v; the fault of %s was at %s, the first write at %s", other.Name, last, h.Name, fault, write)
		}
	}
	in := s.incident(h, h)
	if in.Proof != nil || in.PartialProof == nil || in.PartialProof.Kind != haven.ProofStorageCut {
		s.t.Fatalf("P2: the proofs are %+v and %+v, want only a storage cut", in.Proof, in.PartialProof)
	}
	since := func(at time.Time) time.Duration { return at.Sub(fault).Round(time.Millisecond) }
	s.t.Logf("verdict %s, denied %s, proof %s, first write %s", since(in.OpenedAt), since(s.lastAccessChange(h).At), since(in.PartialProof.At), since(write))
}

// readmittedByNFS waits until the host may write again, and its heartbeats show that it does.
func (s *site) readmittedByNFS(h *lab.Host) {
	s.t.Helper()
	ask(s, 90*time.Second, "/v1/hosts", h.Name+" let back in", func(hosts []client.Host) bool {
		return !slices.ContainsFunc(hosts, func(v client.Host) bool { return v.StorageCut != nil })
	})
	if last := s.lastAccessChange(h); last.Command != "admit" {
		s.t.Errorf("the last access change of %s is %v", h.Name, last)
	}
	s.whole()
}

// bootAfterMainsLoss gives a host its mains back and boots it. It first lets the BMC prove the host
// off: until then a power-off may be pending, which would hit the new boot.
func (s *site) bootAfterMainsLoss(h *lab.Host) {
	s.t.Helper()
	s.ok(h.RestoreMains(s.t.Context()))
	ask(s, 2*time.Minute, "/v1/hosts/"+h.Name, "the proof that "+h.Name+" is off", func(v client.Host) bool { return v.Proof != nil }, h)
	s.ok(h.PowerOn(s.t.Context()))
	s.ok(h.WaitReady(s.t.Context()))
}
