//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestMainsLostSCSI: a host and its BMC lose power. The real fence_scsi removes its key, its VM
// restarts, and the host registers again when it boots (P1, P2). The lab's hosts share a kernel
// and have no LUN, so a script stands in for sg_persist; "make scsi" tests the real one.
func TestMainsLostSCSI(t *testing.T) {
	lun := t.TempDir()
	persist, err := filepath.Abs("testdata/sg_persist")
	if err == nil {
		err = os.Mkdir(lun+"/keys", 0o700)
	}
	if err == nil {
		err = syscall.Mknod(lun+"/device", syscall.S_IFBLK|0o600, 0) // The agent wants a block device, and never opens it.
	}
	if err != nil {
		t.Fatal(err)
	}
	s := newSite(t, options{
		fencing: "limit: {count: 100, window: 1h}\ncheck_interval: 10s",
		storageDevice: fmt.Sprintf("driver: command, covers: {paths: [%s]}, command: {program: /usr/sbin/fence_scsi, style: fence-agents, proves: storage}",
			lab.HostStorePath),
		ownStorageDevice: func(h lab.HostInfo) string {
			return fmt.Sprintf(`command: {options: {key: "%d", devices: %s/device, sg_persist_path: %s, sg_turs_path: /bin/true}}`, h.Index, lun, persist)
		},
	})
	registered := func(h *lab.Host) bool {
		_, err := os.Stat(filepath.Join(lun, "keys", strconv.Itoa(h.Index)))
		return err == nil
	}
	var took []time.Duration
	for i := range runs(t) {
		s.storageFencingReady()
		victim := s.slave()
		g := s.guests(victim, fmt.Sprint("db-", i))[0]
		before := s.nonce(g)
		lost := time.Now()
		s.ok(victim.CutMains(t.Context()))
		took = append(took, s.elsewhere(time.Minute, g, before).At.Sub(lost))
		for _, h := range s.lab.Hosts() {
			if registered(h) == (h == victim) {
				t.Fatalf("P1: %s has failed, and the key of %s is registered: %t", victim.Name, h.Name, registered(h))
			}
		}
		s.wantStorageProof(victim, lost)

		s.bootAfterMainsLoss(victim)
		s.storageFencingReady()
		if !registered(victim) {
			t.Errorf("%s was let back in without a key", victim.Name)
		}
		s.once(2, g)
		s.remove(g)
		s.settled(time.Minute)
	}
	t.Logf("MAINS LOST, FENCE_SCSI, ms from the fault to the first write: %s n=%d", spread(took, func(d time.Duration) time.Duration { return d }), len(took))
}

// storageFencingReady waits until no host is cut off, and the master trusts each host's storage device.
func (s *site) storageFencingReady() {
	s.t.Helper()
	ask(s, 2*time.Minute, "/v1/hosts", "trusted storage devices and no cut", func(hosts []client.Host) bool {
		return len(hosts) == len(s.lab.Hosts()) && !slices.ContainsFunc(hosts, func(h client.Host) bool {
			return h.StorageCut != nil || !slices.ContainsFunc(h.Devices, func(d client.DeviceStatus) bool { return d.Storage && d.Trusted })
		})
	})
}

// wantStorageProof checks that a storage cut freed the host's VMs, and that the host is not proved dead.
func (s *site) wantStorageProof(h *lab.Host, fault time.Time) {
	s.t.Helper()
	in := s.incident(h, h)
	if in.Proof != nil || in.PartialProof == nil || in.PartialProof.Kind != haven.ProofStorageCut {
		s.t.Fatalf("P2: the proofs are %+v and %+v, want only a storage cut", in.Proof, in.PartialProof)
	}
	s.t.Logf("the storage cut was proved %s after the fault", in.PartialProof.At.Sub(fault).Round(time.Millisecond))
}
