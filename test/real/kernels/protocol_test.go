//go:build kernels

package kernels

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/nfs4"
	"github.com/haven-ha/haven/internal/netx/oncrpc"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestProtocol runs package nfs4 against real servers and clients, without agents.
// The test calls the server from an address of its own.
func TestProtocol(t *testing.T) { newClusterOf(t, 2).testProtocol(t) }

func (c *cluster) testProtocol(t *testing.T) {
	t.Log(c.server.run(t, "dpkg-query -W nfs-ganesha"))
	for _, server := range nfsServers() {
		t.Run(server.name, func(t *testing.T) {
			c.serveWith(t, server)
			for _, version := range []string{"4.1", "4.2"} {
				p := protocol{cluster: c, program: server, version: version, victim: c.hosts[0], survivor: c.hosts[1]}
				t.Run(version, p.runAll)
			}
		})
	}
}

type protocol struct {
	*cluster
	program          nfsServer
	version          string
	victim, survivor *machine
	caller           nfs4.Caller
}

func (p protocol) runAll(t *testing.T) {
	for _, h := range p.hosts {
		h.unmount(t)
		h.run(t, `printf '\0' | tee %s >%s`, identifierFile, uniqueIDFile) // clears them
		h.mount(t, p.version)
	}
	survivor := p.use(t, p.survivor)
	for _, test := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"Harmless", p.testHarmless},
		{"ServerRestart", func(t *testing.T) { p.testServerRestart(t, survivor) }},
		{"BootBeforeConfirm", p.testBootBeforeConfirm},
		{"MountedWithoutLocks", p.testMountedWithoutLocks},
		{"Identifier", p.testIdentifier},
		{"Release", p.testRelease},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.run(t)
			survivor.checkUnharmed(t)
		})
	}
}

// workload is a lock and an open image on one host.
type workload struct {
	lock  lock
	image *openImage
}

func (c *cluster) use(t *testing.T, h *machine) workload {
	t.Helper()
	name := fileName(t)
	return workload{c.holdLock(t, h, "v4", name), c.open(t, h, "v4/"+name+"-"+h.name+".img", "none")}
}

// checkUnharmed checks that the host still has its locks. Writes to an image fail once its lock is lost.
func (w workload) checkUnharmed(t *testing.T) {
	t.Helper()
	value := w.image.writes + 1
	if !w.image.write(t, value) || w.image.stored(t) != fmt.Sprint(value) || !w.lock.held(t) {
		t.Errorf("%s cannot write or has lost its lock", w.image.host.name)
	}
}

const (
	identifierFile = "/sys/fs/nfs/net/nfs_client/identifier"
	uniqueIDFile   = "/sys/module/nfs/parameters/nfs4_unique_id"
)

// identify returns the victim's likeliest client, which the server must know.
func (p protocol) identify(t *testing.T) nfs4.Client {
	t.Helper()
	root := fstest.MapFS{}
	for _, file := range []string{"/proc/sys/kernel/hostname", identifierFile, uniqueIDFile} {
		// The bars protect white space at either end.
		root[file[1:]] = &fstest.MapFile{Data: []byte(strings.Trim(p.victim.run(t, "echo -n '|'; cat %s; echo '|'", file), "|"))}
	}
	fields := strings.Fields(p.victim.run(t, "grep ' /mnt/v4 ' /proc/self/mountinfo"))
	clients, local, err := nfs4.Identify(root, strings.Split(fields[len(fields)-1], ","))
	must.NoError(t, err)
	if err := verify(t, p.caller, clients[0]); err != nil || local.String() != p.victim.storageAddress() {
		t.Fatalf("%q at %s: %v", clients[0].Owner, local, err)
	}
	return clients[0]
}

// verify asks the server about one client. The server must not fail the safety test.
func verify(t *testing.T, caller nfs4.Caller, client nfs4.Client) error {
	t.Helper()
	must.NoError(t, caller.Ping(t.Context(), client.Server))
	known, err := caller.Verify(t.Context(), client.Server, client.Minor, client.Owner)
	if errors.Is(err, nfs4.ErrUnsafeServer) {
		t.Fatal(err)
	}
	if err == nil && len(known) == 0 {
		return nfs4.ErrUnknownClient
	}
	return err
}

func (p protocol) ticket(t *testing.T, client nfs4.Client) nfs4.Ticket {
	t.Helper()
	ticket, err := p.caller.Prepare(t.Context(), client)
	must.NoError(t, err)
	return ticket
}

// renewed makes a ticket look new, so that only the server can refuse it.
func renewed(ticket nfs4.Ticket) nfs4.Ticket {
	ticket.Issued = time.Now()
	return ticket
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// otherUser changes the credentials of each call from root to user 1000.
type otherUser struct{ net.Conn }

func (c otherUser) Write(call []byte) (int, error) {
	user := func(id uint32) []byte { return append(oncrpc.String("haven"), oncrpc.Words(id, id)...) }
	return c.Conn.Write(bytes.Replace(call, user(0), user(1000), 1))
}

// Verify and Prepare leave a live client alone. If its principal is not the caller's, only Verify always does.
func (p protocol) testHarmless(t *testing.T) {
	live, client := p.use(t, p.victim), p.identify(t)
	p.ticket(t, client)
	p.ticket(t, client)

	other := nfs4.Caller{Dial: func(ctx context.Context, server netip.AddrPort) (net.Conn, error) {
		conn, err := netx.Real{}.DialReserved(ctx, server, patience)
		return otherUser{conn}, err
	}}
	t.Log("Verify with another principal:", verify(t, other, client))
	live.checkUnharmed(t)
	_, err := other.Prepare(t.Context(), client)
	refused, held := strings.Contains(fmt.Sprint(err), "other credentials"), live.lock.held(t)
	if want := !p.program.dropsOtherPrincipal; refused != want || held != want {
		t.Errorf("Prepare with another principal: %v; the lock is held: %t", err, held)
	}

	client.Owner += "x"
	wantError(t, "Verify of another owner", verify(t, p.caller, client), nfs4.ErrUnknownClient)
}

// A ticket from before a server restart cannot hit the client that has reclaimed its locks.
func (p protocol) testServerRestart(t *testing.T, survivor workload) {
	live, client := p.use(t, p.victim), p.identify(t)
	ticket := p.ticket(t, client)
	p.server.run(t, "%s", p.program.stop)
	p.startServer(t, p.program)
	t.Log("Verify in the grace period:", verify(t, p.caller, client))
	survivor.image.send(t, 1) // An idle client would miss the short grace period.
	live.checkUnharmed(t)
	wantError(t, "Confirm", p.caller.Confirm(t.Context(), client, renewed(ticket)), nfs4.ErrStale)
	live.checkUnharmed(t)
}

// The host boots and takes locks after the master has found it silent.
func (p protocol) testBootBeforeConfirm(t *testing.T) {
	client := p.identify(t)
	must.NoError(t, p.victim.switchPower(false))
	p.victim.ensureOn(t)
	// The server has not heard of the new boot yet. Preparing only now keeps the ticket younger than a lease.
	ticket := p.ticket(t, client)
	p.victim.mount(t, p.version)
	live := p.use(t, p.victim)
	<-time.After(time.Until(ticket.Issued.Add(nfs4.TicketLifetime))) // far less than the boot took
	wantError(t, "Confirm", p.caller.Confirm(t.Context(), client, ticket), nfs4.ErrStale)
	live.checkUnharmed(t)

	// This is why tickets expire.
	err := p.caller.Confirm(t.Context(), client, renewed(ticket))
	if p.program.voidsTickets {
		wantError(t, "Confirm without the expiry", err, nfs4.ErrStale)
		live.checkUnharmed(t)
	} else if err != nil || live.lock.held(t) {
		t.Errorf("the server now voids a ticket when the host mounts: %v", err)
	}
}

// A release that hits a host between its mount and its first lock costs it nothing.
func (p protocol) testMountedWithoutLocks(t *testing.T) {
	p.victim.unmount(t)
	p.victim.mount(t, p.version)
	client := p.identify(t)
	must.NoError(t, p.caller.Confirm(t.Context(), client, p.ticket(t, client)))
	p.use(t, p.victim).checkUnharmed(t)
}

func (p protocol) testIdentifier(t *testing.T) {
	for _, tt := range []struct{ file, value, want string }{
		{uniqueIDFile, "parameter", "parameter\n"},
		{identifierFile, strings.Repeat("x", 70), strings.Repeat("x", 63)},
		{identifierFile, "4f1c9e0a", "4f1c9e0a"},
	} {
		p.victim.unmount(t)
		p.victim.run(t, "echo %s >%s", tt.value, tt.file)
		p.victim.mount(t, p.version)
		if got, want := p.identify(t).Owner, fmt.Sprintf("Linux NFSv%s %s/%s", p.version, tt.want, p.victim.name); got != want {
			t.Errorf("%s: got %q, want %q", path.Base(tt.file), got, want)
		}
	}
}

// The victim is cut off instead of switched off, which looks the same to the server and saves a boot.
func (p protocol) testRelease(t *testing.T) {
	dead, client := p.use(t, p.victim), p.identify(t)
	ip(t, "link set %s-storage nomaster", p.victim.name)
	defer ip(t, "link set %s-storage master storage", p.victim.name)
	takeOver := asQEMU + "flock -n /mnt/" + dead.image.file + " echo free || { echo locked; false; }"
	mustFail(t, p.survivor, takeOver, "locked")

	began := time.Now()
	must.NoError(t, p.caller.Confirm(t.Context(), client, p.ticket(t, client)))
	t.Log("the release took", time.Since(began).Round(time.Millisecond))
	if dead.lock.held(t) {
		t.Error("the lock is still there")
	}
	p.survivor.run(t, "%s", takeOver)
	_, err := p.caller.Prepare(t.Context(), client)
	wantError(t, "a second release", err, nfs4.ErrUnknownClient)
}
