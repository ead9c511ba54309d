//go:build lab

package scenarios

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// filledGuest starts a guest with mib MiB of random data in its memory. QEMU loads the data only
// when the guest boots, so the target of a migration gets all of it from the network.
func (s *site) filledGuest(h *lab.Host, c lab.GuestConfig, mib int) *lab.Guest {
	s.t.Helper()
	data, err := os.Create(filepath.Join(s.lab.Dir(), c.Name+".memory"))
	s.ok(err)
	_, err = io.CopyN(data, rand.Reader, int64(mib)<<20)
	s.ok(err)
	s.ok(data.Close())
	emulator := filepath.Join(s.lab.Dir(), "qemu-system-"+c.Name)
	s.ok(os.WriteFile(emulator, []byte(`#!/bin/sh
case "$*" in
*-incoming*) ;;
*guest=*) set -- "$@" -device loader,addr=0x1000000,force-raw=on,file=`+data.Name()+` ;;
esac
exec /usr/bin/qemu-system-x86_64 "$@"
`), 0o755))
	c.MemoryMiB, c.Emulator, c.Slow = mib+32, emulator, true
	g := s.guest(h, c)
	s.ok(os.Remove(data.Name()))
	s.arrived(h, g)
	return g
}

// arrived waits until the cluster knows that the guest runs on h.
func (s *site) arrived(h *lab.Host, g *lab.Guest) {
	s.t.Helper()
	s.vm(3*time.Minute, g, "running on "+h.Name, func(v client.VM) bool {
		return string(v.Owner) == h.Name && v.Phase == "owned" && v.State == haven.VMRunning && (v.Migration == nil || !v.Migration.EndedAt.IsZero())
	})
}

// migrateAll migrates the guests at the same time, and returns how long that took.
func (s *site) migrateAll(to *lab.Host, guests ...*lab.Guest) time.Duration {
	s.t.Helper()
	began := time.Now()
	for _, g := range guests {
		s.ok(s.api.Post(s.t.Context(), haven.HostID(to.Name), "/v1/vms/"+g.Name+"/migrate", client.Act{By: "op", To: haven.HostID(to.Name)}, nil))
	}
	for _, g := range guests {
		s.arrived(to, g)
	}
	return time.Since(began)
}

// receivedMiB returns what a host has received on one of its networks.
func (s *site) receivedMiB(h *lab.Host, device string) int {
	s.t.Helper()
	out, err := h.Exec(s.t.Context(), "cat", "/proc/net/dev")
	s.ok(err)
	_, counters, _ := strings.Cut(out, " "+device+":")
	n, err := strconv.Atoi(strings.Fields(counters)[0])
	s.ok(err)
	return n >> 20
}

// suspicions returns the log lines in which an agent's detector or gossip suspects a host.
func (s *site) suspicions() (lines []string) {
	s.t.Helper()
	suspicion := regexp.MustCompile(`(?m)^.*(msg=verdict .* was=healthy|did not answer a gossip probe).*$`)
	for _, h := range s.lab.Hosts() {
		log, err := os.ReadFile(filepath.Join(h.LogDir, "havend.log"))
		s.ok(err)
		lines = append(lines, suspicion.FindAllString(string(log), -1)...)
	}
	return lines
}

// TestMigrationsOnSaturatedLink: with default settings, two migrations that fill the link to or from
// the master cause no election and no suspicion, whether the switch drops frames or queues them.
func TestMigrationsOnSaturatedLink(t *testing.T) {
	const mbit, mib = 20, 8
	s := newSite(t, options{})
	s.whole()
	other := s.slave()
	guests := []*lab.Guest{s.filledGuest(other, lab.GuestConfig{Name: "web"}, mib), s.filledGuest(other, lab.GuestConfig{Name: "db"}, mib)}
	term, master, before := s.whole().Term, s.master(), len(s.suspicions())
	s.ok(s.lab.FillQueues(t.Context()))
	for _, queue := range []time.Duration{20 * time.Millisecond, 10 * time.Second} {
		s.ok(s.lab.Each(func(h *lab.Host) error { return h.ShapeMgmt(t.Context(), mbit, queue) }))
		for _, to := range []*lab.Host{master, other} {
			had := s.receivedMiB(to, "mgmt")
			took := s.migrateAll(to, guests...)
			got := s.receivedMiB(to, "mgmt") - had
			t.Logf("queue of %s, to %s: %d MiB in %s, %.1f of %d Mbit/s", queue, to.Name, got, took.Round(time.Millisecond), float64(got<<23)/1e6/took.Seconds(), mbit)
			if got < 2*mib {
				t.Errorf("only %d MiB crossed the link", got)
			}
			if now, lines := s.whole().Term, s.suspicions(); now != term || len(lines) > before {
				t.Fatalf("term %s became %s; %d new suspicions among:\n%s", term, now, len(lines)-before, strings.Join(lines, "\n"))
			}
		}
	}
	s.noPowerCommands()
	s.once(1, guests...)

	// The link is a real threat: two plain TCP streams do the harm that the migrations did not.
	s.flood(other, master)
	s.flood(other, master)
	s.eventually(time.Minute, "a suspicion from plain TCP streams", func() bool { return len(s.suspicions()) > before })
}

// flood sends data from one host to another until the test ends.
func (s *site) flood(from, to *lab.Host) {
	s.t.Helper()
	ln, err := to.Netns().Listen("tcp", to.Address+":0")
	s.ok(err)
	defer ln.Close()
	out, err := from.Dial(s.t.Context(), "tcp", ln.Addr().String())
	s.ok(err)
	in, err := ln.Accept()
	s.ok(err)
	var both sync.WaitGroup
	both.Go(func() { _, _ = io.Copy(out, rand.Reader) })
	both.Go(func() { _, _ = io.Copy(io.Discard, in) })
	s.t.Cleanup(func() {
		_, _ = out.Close(), in.Close()
		both.Wait()
	})
}

// TestMigrationNetwork: migrations use migration.network within migration.bandwidth, and the management
// network when that one is down.
func TestMigrationNetwork(t *testing.T) {
	const mib, limit = 16, 4
	s := newSite(t, options{
		own: func(h lab.HostInfo) string { return "other_addresses: [" + h.StorageAddress + "]" },
		moreFor: func(hosts []lab.HostInfo) string {
			return fmt.Sprintf("migration: {network: %s/24, bandwidth: %dMiB/s}", hosts[0].StorageAddress, limit)
		},
	})
	s.whole()
	from, to := s.slave(), s.master()
	g := s.filledGuest(from, lab.GuestConfig{Name: "web"}, mib)
	if took := s.migrateAll(to, g); took < mib/limit*time.Second {
		t.Errorf("%d MiB at %d MiB/s took only %s", mib, limit, took)
	}
	if storage, management := s.receivedMiB(to, "stor"), s.receivedMiB(to, "mgmt"); storage < mib || management >= mib {
		t.Errorf("%d MiB came over the migration network, and %d over the management network", storage, management)
	}
	s.ok(from.CutStor())
	s.migrateAll(from, g)
	s.logged(time.Minute, "level=WARN", "migration.network")
	s.once(1, g)
}
