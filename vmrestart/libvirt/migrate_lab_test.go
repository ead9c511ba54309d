//go:build lab

package libvirt

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

// The lab's helper processes are this program, so they must branch off before any test runs.
var _ = func() bool { lab.RunChild(); return true }()

// relay carries the bytes between a socket on one host and libvirtd's on another, as
// an agent does, and can stop at any packet.
type relay struct {
	ln   net.Listener
	to   func() string
	wait sync.WaitGroup

	mu      sync.Mutex
	conns   []net.Conn
	stopsAt func(packetInfo) bool
	reached chan struct{}
	proceed chan bool // false breaks the connection
}

// packetInfo is what the header of an RPC packet says.
type packetInfo struct {
	back       bool // from the target to the source
	proc, kind uint32
}

// These match packets of a tunnelled migration (remote_protocol.x): the memory stream, and the target's confirmation
// that it has the VM.
func memoryMoves(p packetInfo) bool    { return !p.back && p.kind == 3 }
func targetConfirms(p packetInfo) bool { return p.back && p.proc == 306 && p.kind == 1 }

func (r *relay) run() {
	for {
		from, err := r.ln.Accept()
		if err != nil {
			return
		}
		to, err := net.Dial("unix", r.to())
		if err != nil {
			_ = from.Close()
			continue
		}
		r.mu.Lock()
		r.conns = append(r.conns, from, to)
		r.mu.Unlock()
		r.wait.Go(func() { r.carry(from, to, false) })
		r.wait.Go(func() { r.carry(to, from, true) })
	}
}

func (r *relay) carry(from, to net.Conn, back bool) {
	defer func() { _, _ = from.Close(), to.Close() }()
	var head [headerLen]byte
	for {
		if _, err := io.ReadFull(from, head[:]); err != nil {
			return
		}
		word := func(i int) uint32 { return binary.BigEndian.Uint32(head[4*i:]) }
		body := make([]byte, word(0)-headerLen)
		if _, err := io.ReadFull(from, body); err != nil || !r.pass(packetInfo{back, word(3), word(4)}) {
			return
		}
		if _, err := to.Write(append(head[:], body...)); err != nil {
			return
		}
	}
}

func (r *relay) pass(p packetInfo) bool {
	r.mu.Lock()
	stop := r.stopsAt != nil && r.stopsAt(p)
	if stop {
		r.stopsAt = nil
	}
	r.mu.Unlock()
	if !stop {
		return true
	}
	r.reached <- struct{}{}
	return <-r.proceed
}

// stopAt holds the next matching packet until something is sent to proceed.
func (r *relay) stopAt(at func(packetInfo) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopsAt = at
}

func (r *relay) close() {
	_ = r.ln.Close()
	close(r.proceed)
	r.mu.Lock()
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.mu.Unlock()
	r.wait.Wait()
}

// migration is a VM that runs on the first of two hosts, and a relay to the second.
type migration struct {
	t        *testing.T
	id       haven.VMID
	guest    *lab.Guest
	from, to *lab.Host
	c1, c2   *Client
	relay    *relay
}

const relaySocket = lab.HostRunDir + "/migrate/target.sock"

// newMigration creates the hosts and the VM. File locks do not work between the hosts, as on a shared block device, so
// only the order of steps prevents a second writer.
func newMigration(t *testing.T) *migration {
	t.Helper()
	return newMigrationIn(t, lab.Config{Hosts: 2, NoLocks: true})
}

func newMigrationIn(t *testing.T, config lab.Config) *migration {
	t.Helper()
	l, err := lab.New(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	g, err := l.NewGuest(lab.GuestConfig{Name: "vm1", Metadata: `<x:vm xmlns:x="https://example.org/x"><x:priority>high</x:priority></x:vm>`})
	if err != nil {
		t.Fatal(err)
	}
	m := &migration{t: t, id: haven.VMID(g.UUID), guest: g, from: l.Host(1), to: l.Host(2)}
	m.c1, m.c2 = m.client(m.from), m.client(m.to)
	if err := m.c1.Start(t.Context(), m.id, []byte(g.XML), StartOptions{}); err != nil {
		t.Fatal(err)
	}
	m.awaitWrite()
	m.connect()
	return m
}

func (m *migration) client(h *lab.Host) *Client {
	c := New(Options{Socket: h.LibvirtSocket(), Host: haven.HostID(h.Name), Boot: "b", ProcRoot: h.Path("/proc")})
	m.t.Cleanup(c.Close)
	return c
}

// connect makes the target's libvirtd reachable on the source.
func (m *migration) connect() {
	m.t.Helper()
	path := m.from.Path(relaySocket)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		m.t.Fatal(err)
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		m.t.Fatal(err)
	}
	m.relay = &relay{ln: ln, to: m.to.LibvirtSocket, reached: make(chan struct{}), proceed: make(chan bool)}
	go m.relay.run()
	m.t.Cleanup(m.relay.close)
}

// reverse swaps source and target.
func (m *migration) reverse() {
	m.from, m.to, m.c1, m.c2 = m.to, m.from, m.c2, m.c1
	m.connect()
}

type migrationResult struct {
	resume bool
	err    error
}

// begin starts the migration.
func (m *migration) begin(o MigrateOptions) <-chan migrationResult {
	o.To = "qemu+unix:///system?socket=" + relaySocket
	done := make(chan migrationResult, 1)
	go func() {
		resume, err := m.c1.Migrate(m.t.Context(), m.id, o)
		done <- migrationResult{resume, err}
	}()
	return done
}

// awaitPacket waits for a packet that stopAt named.
func (m *migration) awaitPacket(done <-chan migrationResult) {
	m.t.Helper()
	select {
	case <-m.relay.reached:
	case e := <-done:
		m.t.Fatalf("the migration ended too early: %+v", e)
	}
}

// state returns the VM as one host's inventory lists it.
func (m *migration) state(c *Client) haven.VMInfo {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 20*time.Second)
	defer cancel()
	inv, err := c.Inventory(ctx)
	if err != nil || !inv.Complete {
		m.t.Fatalf("Inventory() = %+v, %v", inv, err)
	}
	vm, _ := inv.Find(m.id)
	return vm
}

// awaitState waits for a state, because a busy machine sometimes reports unknown.
func (m *migration) awaitState(c *Client, want haven.VMState) {
	m.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if vm := m.state(c); vm.State == want {
			return
		} else if time.Now().After(end) {
			m.t.Fatalf("%s says %q (%s), never %q", c.opts.Host, vm.State, vm.Reason, want)
		}
	}
}

// awaitWrite waits until the guest has written once more.
func (m *migration) awaitWrite() {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	h, _ := m.guest.Header()
	if _, err := m.guest.WaitWrite(ctx, h.Seq); err != nil {
		m.t.Fatal(err)
	}
}

// checkSingleWriter checks that the disk has had one writer at a time, and the given number of boots.
func (m *migration) checkSingleWriter(boots uint32) {
	m.t.Helper()
	j, err := m.guest.Journal()
	if err != nil || j.SecondWriters() != 0 || j.Boots != boots {
		m.t.Errorf("%d signs of a second writer, %d boots, want %d; %v", j.SecondWriters(), j.Boots, boots, err)
	}
}

// P1: the VM migrates there through a tunnel and back directly. It never runs twice, and its definition stays as it was.
func TestMigrationRoundTripKeepsOneWriter(t *testing.T) {
	m := newMigration(t)
	// The definition for the next boot differs from the running one.
	def, err := m.c1.Definition(t.Context(), m.id)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.c1.Define(t.Context(), []byte(strings.Replace(string(def), ">high<", ">low<", 1))); err != nil {
		t.Fatal(err)
	}
	if def, err = m.c1.Definition(t.Context(), m.id); err != nil {
		t.Fatal(err)
	}
	for i, o := range []MigrateOptions{{Tunnel: true}, {Data: "tcp://" + m.from.Address}} {
		if i > 0 {
			m.reverse()
		}
		began := time.Now()
		states, e := m.watch(m.begin(o))
		if e.err != nil || !e.resume {
			t.Fatalf("Migrate() = %+v", e)
		}
		arrived := time.Now()
		m.awaitState(m.c1, haven.VMShutOff)
		m.awaitState(m.c2, haven.VMPaused)
		if err := m.c2.Resume(t.Context(), m.id); err != nil {
			t.Fatal(err)
		}
		t.Logf("%+v: took %v; source, target: %s", o, arrived.Sub(began), strings.Join(states, " → "))
		m.awaitWrite()
		m.awaitState(m.c2, haven.VMRunning)
		if got, err := m.c2.Definition(t.Context(), m.id); err != nil || string(got) != string(def) {
			t.Errorf("the definition has changed:\n%s\n%s, %v", def, got, err)
		}
		m.checkSingleWriter(1)
	}
}

// watch records the states of both ends until the migration has ended.
func (m *migration) watch(done <-chan migrationResult) (states []string, e migrationResult) {
	for {
		// A migration may advance between the two queries, but never go back.
		source, target := m.state(m.c1), m.state(m.c2)
		if target.State == haven.VMRunning {
			m.t.Errorf("it runs at the target, and the source says %s", source.State)
		}
		s := string(source.State) + "(" + source.Reason + "), " + string(target.State) + "(" + target.Reason + ")"
		if !slices.Contains(states, s) {
			states = append(states, s)
		}
		select {
		case e := <-done:
			return states, e
		default:
		}
	}
}

// An aborted migration ends, and the VM keeps running at the source.
func TestAbortedMigrationLeavesTheVMAtTheSource(t *testing.T) {
	m := newMigration(t)
	m.relay.stopAt(memoryMoves)
	done := m.begin(MigrateOptions{Tunnel: true})
	m.awaitPacket(done)
	m.awaitState(m.c1, haven.VMMigrating)
	m.awaitState(m.c2, haven.VMIncoming)
	if _, err := m.c1.MigrationProgress(t.Context(), m.id); err != nil {
		t.Errorf("MigrationProgress() = %v", err)
	}
	if err := m.c1.AbortMigration(t.Context(), m.id); err != nil {
		t.Fatal(err)
	}
	m.relay.proceed <- true
	if e := <-done; !errors.Is(e.err, ErrAborted) {
		t.Errorf("Migrate() = %+v, want aborted", e)
	}
	m.awaitState(m.c1, haven.VMRunning)
	if gone, err := m.c2.Gone(t.Context(), m.id); gone != haven.Yes {
		t.Errorf("at the target Gone() = %v, %v", gone, err)
	}
	m.awaitWrite()
	m.checkSingleWriter(1)
}

// P1: the target has the VM, but its confirmation is lost. libvirt resumes the VM at the source. The copy at the target
// never runs, and discarding it does not change the disk's owner.
func TestLostMigrationAnswerLeavesTheCopyPaused(t *testing.T) {
	m := newMigration(t)
	m.relay.stopAt(targetConfirms)
	done := m.begin(MigrateOptions{Tunnel: true})
	m.awaitPacket(done)
	m.awaitState(m.c1, haven.VMMigrating)
	m.awaitState(m.c2, haven.VMPaused)
	m.relay.proceed <- false
	if e := <-done; e.err == nil || errors.Is(e.err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() = %+v, want a definite failure", e)
	}
	m.awaitState(m.c1, haven.VMRunning)
	m.awaitWrite()
	// A new attempt is refused while the copy is there, and works after it.
	if e := <-m.begin(MigrateOptions{Tunnel: true}); e.err == nil || errors.Is(e.err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() beside a copy = %+v", e)
	} else {
		t.Log(e.err)
	}
	m.keepsOwner(func() { must.NoError(m.t, m.c2.Discard(t.Context(), m.id)) })
	if e := <-m.begin(MigrateOptions{Tunnel: true}); e.err != nil || !e.resume {
		t.Fatalf("Migrate() = %+v", e)
	}
	if err := m.c2.Resume(t.Context(), m.id); err != nil {
		t.Fatal(err)
	}
	m.awaitWrite()
	m.checkSingleWriter(1)
}

// P1: the source's libvirtd dies before the target's confirmation arrives. Both ends have the VM paused, and either may
// be resumed.
func TestSourceCanResumeAfterItsLibvirtdIsKilled(t *testing.T) {
	for name, at := range map[string]func(packetInfo) bool{"while memory moves": memoryMoves, "at the switch-over": targetConfirms} {
		t.Run(name, func(t *testing.T) {
			m := newMigration(t)
			m.relay.stopAt(at)
			done := m.begin(MigrateOptions{Tunnel: true})
			m.awaitPacket(done)
			if err := m.from.Kill(t.Context(), "libvirtd"); err != nil {
				t.Fatal(err)
			}
			if e := <-done; !errors.Is(e.err, ErrOutcomeUnknown) {
				t.Errorf("Migrate() = %+v, want unknown", e)
			}
			m.relay.proceed <- false
			if err := m.from.WaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
			source, target := m.state(m.c1), m.state(m.c2)
			t.Logf("source %s (%s), target %s (%s)", source.State, source.Reason, target.State, target.Reason)
			if err := m.c2.Discard(t.Context(), m.id); err != nil {
				t.Fatal(err)
			}
			if err := m.c1.Resume(t.Context(), m.id); err != nil {
				t.Fatal(err)
			}
			m.awaitWrite()
			m.awaitState(m.c1, haven.VMRunning)
			m.checkSingleWriter(1)
		})
	}
}

// The target loses power during the memory transfer.
func TestVMKeepsRunningIfTheTargetDies(t *testing.T) {
	m := newMigration(t)
	m.relay.stopAt(memoryMoves)
	done := m.begin(MigrateOptions{Tunnel: true})
	m.awaitPacket(done)
	if err := m.to.CutPower(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.relay.proceed <- true
	if e := <-done; e.err == nil || errors.Is(e.err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() = %+v, want a definite failure", e)
	} else {
		t.Log(e.err)
	}
	m.awaitState(m.c1, haven.VMRunning)
	m.awaitWrite()
	m.checkSingleWriter(1)
}

// P1: the source loses power during the memory transfer. The target lists the VM while its connection to the source is
// open. Then the VM is gone there too, and may be started.
func TestVMCanStartAtTheTargetIfTheSourceDies(t *testing.T) {
	m := newMigration(t)
	def, err := m.c1.Definition(t.Context(), m.id)
	if err != nil {
		t.Fatal(err)
	}
	m.relay.stopAt(memoryMoves)
	done := m.begin(MigrateOptions{Tunnel: true})
	m.awaitPacket(done)
	if err := m.from.CutPower(t.Context()); err != nil {
		t.Fatal(err)
	}
	if e := <-done; !errors.Is(e.err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() = %+v, want unknown", e)
	}
	m.awaitState(m.c2, haven.VMIncoming)
	m.relay.proceed <- false
	for gone := haven.No; gone != haven.Yes; time.Sleep(10 * time.Millisecond) {
		if gone, err = m.c2.Gone(t.Context(), m.id); t.Context().Err() != nil {
			t.Fatal(err)
		}
	}
	if err := m.c2.Start(t.Context(), m.id, def, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	m.awaitWrite()
	m.checkSingleWriter(2)
}
