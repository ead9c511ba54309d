//go:build lab && ceph

package scenarios

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/storagebeat/rados/cephtest"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/guestos"
)

// TestMainsLostCeph: a host and its BMC lose power. The blocklist frees its VM, whose disk is an
// RBD image, and the host is let back in when it returns (P1, P2). It measures from the fault
// to the VM's first write elsewhere.
func TestMainsLostCeph(t *testing.T) {
	s := newCephSite(t)
	var took []time.Duration
	n, pauses := runs(t), rand.New(rand.NewPCG(1, 2))
	for i := range n {
		victim := s.slave()
		g := s.rbdGuest(victim, fmt.Sprintf("db-%d", i))
		before := g.header().Nonce
		// Guests are protected right after a report, and faults come at any time.
		time.Sleep(time.Duration(pauses.Int64N(int64(time.Second))))
		struck := time.Now()
		s.ok(victim.CutMains(t.Context()))
		written := g.waitForWriter(before)
		took = append(took, written.Sub(struck))
		s.wantBlocked(victim)
		s.wantStorageProof(victim, struck)

		s.bootAfterMainsLoss(victim)
		s.readmitted(victim)
		g.ranOnce(2)
		s.remove(g.Guest)
	}
	t.Logf("MAINS LOST, CEPH BLOCKLIST, ms from the fault to the first write: %s n=%d", spread(took, func(d time.Duration) time.Duration { return d }), n)
}

// TestCutOffHostResumesCeph: a host hangs while its BMC is unreachable, and resumes with a copy
// of a VM that runs elsewhere by then. That copy never writes again (P1).
func TestCutOffHostResumesCeph(t *testing.T) {
	s := newCephSite(t)
	victim := s.slave()
	// Without a lock on the image, only Haven's entries stop the old copy.
	g := s.rbdGuest(victim, "db", "--image-feature", "layering")
	before := g.header().Nonce
	s.ok(victim.UnplugBMC(t.Context()))
	s.ok(victim.Hang(t.Context()))
	g.waitForWriter(before)
	s.wantBlocked(victim)

	s.ok(victim.Unhang(t.Context()))
	s.eventually(2*time.Minute, "the end of the cut", func() bool { return !s.blocked(victim) })
	if state, _ := g.State(t.Context(), victim); state == "running" || state == "paused" {
		t.Errorf("P1: %s was let back in while its copy is %s", victim.Name, state)
	}
	s.ok(victim.HealBMC(t.Context()))
	s.readmitted(victim)
	g.ranOnce(2)
}

// cephSite is a cluster that fences through a real Ceph, with the programs as they are shipped.
type cephSite struct {
	*site
	ceph *cephtest.Cluster
}

func newCephSite(t *testing.T) cephSite {
	t.Helper()
	const conf = lab.HostConfigDir + "/ceph.conf"
	s := cephSite{site: newSite(t, options{
		fencing:       "limit: {count: 100, window: 1h}",
		storageDevice: "driver: ceph, ceph: {user: fence, conf: " + conf + "}, covers: {rbd_pools: [vms]}",
		own:           func(h lab.HostInfo) string { return "storage_addresses: [" + h.StorageAddress + "]" },
	})}
	// Ceph needs the lab's network, and the agents need Ceph's configuration.
	for _, h := range s.lab.Hosts() {
		s.ok(h.Hold(t.Context(), "havend"))
	}
	s.ceph = s.startCeph()
	s.ok(s.ceph.MakePool(t.Context(), "vms"))
	s.ok(s.ceph.MakeUser(t.Context(), "fence", "mon", `allow r, allow command "osd blocklist"`))
	for _, h := range s.lab.Hosts() {
		s.ok(h.Start(t.Context(), "havend"))
	}
	s.storageFencingReady()
	return s
}

// blocked reports whether all clients of a host are on the blocklist.
func (s cephSite) blocked(h *lab.Host) bool {
	s.t.Helper()
	list, err := s.ceph.Ceph(s.t.Context(), "osd", "blocklist", "ls")
	s.ok(err)
	return strings.Contains(list, h.StorageAddress+":0/0 ")
}

func (s cephSite) wantBlocked(victim *lab.Host) {
	s.t.Helper()
	if !s.blocked(victim) {
		s.t.Fatalf("P1: the VM of %s writes elsewhere, but the host is not on the blocklist", victim.Name)
	}
}

// readmitted waits until the cluster is whole, and checks that the host can use Ceph again.
func (s cephSite) readmitted(h *lab.Host) {
	s.t.Helper()
	begun := time.Now()
	s.storageFencingReady()
	s.t.Logf("%s was let back in after %s", h.Name, time.Since(begun).Round(time.Millisecond))
	s.whole()
	s.settled(2 * time.Minute)
	_, err := h.Exec(s.t.Context(), "rbd", "-c", lab.HostConfigDir+"/ceph.conf", "list", "vms")
	s.ok(err)
}

// rbdGuest is a guest whose disk is an RBD image.
type rbdGuest struct {
	*lab.Guest
	s    cephSite
	disk *cephtest.Image
}

// rbdGuest starts a guest on a host, and waits until it writes and is protected.
func (s cephSite) rbdGuest(h *lab.Host, name string, imageOptions ...string) *rbdGuest {
	s.t.Helper()
	ctx := s.t.Context()
	guest, err := s.lab.NewGuest(lab.GuestConfig{Name: name})
	s.ok(err)
	_, err = s.ceph.RBD(ctx, append([]string{"import", guest.Image(), "vms/" + name}, imageOptions...)...)
	s.ok(err)
	xml := strings.NewReplacer("<disk type='file'", "<disk type='network'", "<source file='"+guest.DiskPath()+"'/>",
		"<source protocol='rbd' name='vms/"+name+"'><config file='"+lab.HostConfigDir+"/ceph.conf'/></source>").Replace(guest.XML)
	s.ok(os.WriteFile(filepath.Join(h.ConfigDir, "guest.xml"), []byte(xml), 0o600))
	_, err = h.Virsh(ctx, "define", lab.HostConfigDir+"/guest.xml")
	s.ok(err)
	s.ok(guest.Start(ctx, h))

	disk, err := s.ceph.OpenImage(ctx, "vms/"+name)
	s.ok(err)
	s.t.Cleanup(disk.Close)
	g := &rbdGuest{guest, s, disk}
	g.waitForWriter(0)
	s.protected(h, guest)
	return g
}

// header returns what the guest wrote last, which is zero before its first write.
func (g *rbdGuest) header() guestos.Header {
	g.s.t.Helper()
	h, err := guestos.ReadHeader(g.disk)
	if !errors.Is(err, guestos.ErrNeverWrote) {
		g.s.ok(err)
	}
	return h
}

// waitForWriter returns when another boot than the given one was first seen writing.
func (g *rbdGuest) waitForWriter(before uint32) time.Time {
	g.s.t.Helper()
	g.s.eventually(2*time.Minute, "a write of "+g.Name, func() bool { return g.header().Nonce != before })
	return time.Now()
}

// ranOnce checks the guest's journal for a second writer.
func (g *rbdGuest) ranOnce(boots uint32) {
	g.s.t.Helper()
	g.s.ok(os.Remove(g.Image()))
	_, err := g.s.ceph.RBD(g.s.t.Context(), "export", "vms/"+g.Name, g.Image())
	g.s.ok(err)
	g.s.once(boots, g.Guest)
}
