//go:build lab

package scenarios

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/test/lab"
)

// paired waits until both hosts are healthy and can use the store's vote.
func (s *site) paired() (master, other *lab.Host) {
	s.t.Helper()
	s.whole()
	for _, but := range s.lab.Hosts() {
		ask(s, time.Minute, client.PathRaft, "the store's vote", func(r client.Raft) bool {
			return r.Leader != "" && r.Store != nil && r.Store.Store != "" && r.Store.Error == ""
		}, but)
	}
	s.settled(time.Minute)
	return s.master(), s.slave()
}

// recoversFrom cuts the power of the host with a guest, and switches it on when the guest runs again.
func (s *site) recoversFrom(victim *lab.Host, g *lab.Guest, what string) {
	s.t.Helper()
	before, cut := s.nonce(g), time.Now()
	s.ok(victim.CutPower(s.t.Context()))
	s.elsewhere(time.Minute, g, before)
	s.t.Logf("%s: the guest wrote again after %s", what, time.Since(cut).Round(100*time.Millisecond))
	s.settled(time.Minute, victim)
	s.ok(victim.HealMgmt(s.t.Context()))
	s.ok(victim.PowerOn(s.t.Context()))
}

// keepsMaster expects a fault to leave the master and the guest where they are.
func (s *site) keepsMaster(g *lab.Guest, fault func()) {
	s.t.Helper()
	master, _ := s.paired()
	fault()
	if now, _ := s.paired(); now != master {
		s.t.Errorf("the master changed from %s to %s", master.Name, now.Name)
	}
	s.once(1, g)
	s.noPowerCommands()
}

func TestTwoHosts(t *testing.T) {
	s := newSite(t, options{hosts: 2})
	a, b := s.paired()
	guests := s.guests(b, "a")
	g := guests[0]

	s.keepsMaster(g, func() {
		s.ok(b.CutMgmt())
		s.verdict(40*time.Second, b, haven.VerdictIsolated, b)
		s.untouched(watched, 1, guests)
		s.ok(b.HealMgmt(t.Context()))
	})
	s.keepsMaster(g, func() {
		s.ok(s.lab.StorageAll(t.Context(), lab.StorageHang))
		ask(s, time.Minute, client.PathRaft, "a master without the store", func(r client.Raft) bool {
			return r.Leader != "" && r.Store != nil && r.Store.Error != ""
		})
		s.ok(s.lab.StorageAll(t.Context(), lab.StorageOK))
	})

	s.recoversFrom(b, g, "the follower dies")
	s.paired()
	s.recoversFrom(a, g, "the master dies")
	s.paired()
	s.ok(b.CutMgmt())
	s.untouched(5*time.Second, 3, guests)
	s.recoversFrom(b, g, "the master dies after its network card")
	s.paired()

	// The host that died first returns alone. It must know the guest that was protected without it.
	s.ok(b.CutPower(t.Context()))
	s.verdict(time.Minute, b, haven.VerdictDead, b)
	late := s.guests(a, "late")[0]
	before := s.nonce(late)
	s.ok(a.CutPower(t.Context()))
	s.ok(b.PowerOn(t.Context()))
	s.elsewhere(3*time.Minute, late, before)
	s.settled(time.Minute, a)
	s.once(2, late)
}

func TestTwoHostsOnBlockStore(t *testing.T) {
	device := lun(t)
	s := newSite(t, options{hosts: 2, stores: "{name: lun1, type: block, path: " + device + "}"})
	s.withStore(device, func(c *storagebeat.Child) error {
		_, err := c.Init(t.Context(), storagebeat.InitOptions{Cluster: "lab"})
		return err
	})
	master, _ := s.paired()
	guests := s.guests(master, "a")
	s.ok(master.CutMgmt())
	s.untouched(5*time.Second, 1, guests)
	s.recoversFrom(master, guests[0], "the master dies after its network card")
	s.paired()
	s.once(2, guests...)
}

// overflowJournal commits more than a host's half of the vote holds, as definitions that do not compress.
func (s *site) overflowJournal(h *lab.Host) {
	s.t.Helper()
	noise := make([]byte, 200<<10)
	for i := range election.StoreBlocks*election.StoreBlockSize/2/len(noise) + 1 {
		_, err := rand.Read(noise)
		s.ok(err)
		g := s.guest(h, lab.GuestConfig{
			Name: fmt.Sprintf("large-%d", i), Slow: true,
			Metadata: `<lab:noise xmlns:lab="urn:haven:lab">` + base64.StdEncoding.EncodeToString(noise) + `</lab:noise>`,
		})
		s.protected(h, g)
		s.remove(g)
	}
}

// TestStaleHostWaits boots a host alone that has missed more than it can replay from the store.
func TestStaleHostWaits(t *testing.T) {
	s := newSite(t, options{hosts: 2})
	master, stale := s.paired()
	g := s.guests(master, "a")[0]
	s.ok(stale.CutPower(t.Context()))
	s.verdict(time.Minute, stale, haven.VerdictDead, stale)
	s.settled(time.Minute, stale)
	s.overflowJournal(master)
	term := ask(s, time.Minute, client.PathRaft, "a master", func(r client.Raft) bool { return r.Leader != "" }, stale).Term
	before := s.nonce(g)
	s.ok(master.CutPower(t.Context()))
	s.ok(stale.PowerOn(t.Context()))

	ask(s, 2*time.Minute, client.PathRaft, "the stale host to open the vote", func(r client.Raft) bool {
		return r.Store != nil && r.Store.Store != ""
	}, master)
	begun := time.Now()
	ask(s, watched+time.Minute, client.PathRaft, "the stale host to keep answering", func(r client.Raft) bool {
		if r.Leader != "" || r.Term > term {
			t.Fatalf("the stale host campaigned after term %d: %+v", term, r)
		}
		return time.Since(begun) > watched
	}, master)
	out, code := s.haven(stale, "status", "--check")
	if code == 0 || !strings.Contains(strings.Join(strings.Fields(out), " "), "neither this host nor store nfs1") {
		t.Errorf("the stale host does not say why it waits (exit code %d): %s", code, out)
	}
	if commands := s.powerCommands()[master]; len(commands) > 0 {
		t.Errorf("the BMC of %s got %v", master.Name, commands)
	}
	if s.nonce(g) != before {
		t.Errorf("%s was started without a master", g.Name)
	}

	s.ok(master.PowerOn(t.Context()))
	s.elsewhere(3*time.Minute, g, before)
	s.paired()
	s.once(2, g)
}
