package vms

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/netx/pace"
)

// Migration traffic is tunneled through the agents: from the source's libvirt to its agent on a
// private socket, over mutual TLS to the target's agent, and on to the target's libvirt. So libvirt
// never listens on the network, and is reachable only for a migration that is in the ledger.

// Limits of tunnels.
const (
	arrivalsAtOnce = 32 // connections; a migration has two
	helloTimeout   = 10 * time.Second
	maxHello       = 1 << 10
	// confirmInterval is how often the target confirms that a migration is still valid. A source
	// that loses power does not close its connections.
	confirmInterval = 5 * time.Second
)

// hello is the first line sent through a tunnel. The reply is an empty line, or the reason for a
// refusal.
type hello struct {
	VM haven.VMID `json:"vm"`
	N  int        `json:"n"`
	// Socket asks for the incoming QEMU instead of libvirt. The reply is then memoryAccepted.
	Socket string `json:"socket,omitempty"`
}

// arrivals tracks recent and ongoing incoming migrations.
type arrivals struct {
	mu  sync.Mutex
	all map[haven.VMID]arrival
}

type arrival struct {
	n    int
	from haven.HostID
	at   time.Time
}

func newArrivals() *arrivals { return &arrivals{all: map[haven.VMID]arrival{}} }

func (r *arrivals) note(vm haven.VMID, n int, from haven.HostID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, old := range r.all {
		if time.Since(old.at) > keepResults {
			delete(r.all, id)
		}
	}
	r.all[vm] = arrival{n, from, time.Now()}
}

// cameFrom reports whether migration n of a VM came from host.
func (r *arrivals) cameFrom(vm haven.VMID, n int, host haven.HostID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, ok := r.all[vm]
	return ok && known.n == n && known.from == host
}

// dialTarget opens a tunnel to the target's libvirt or, if socket is set, to its QEMU.
func (mg *Migrations) dialTarget(ctx context.Context, q peer.MigrateRequest, socket string) (net.Conn, error) {
	conn, err := mg.connect(ctx, q.To)
	if err != nil {
		return nil, err
	}
	if err := sendHello(conn, hello{VM: q.VM, N: q.N, Socket: socket}); err != nil {
		return nil, errors.Join(fmt.Errorf("reach libvirt on %s: %w", q.To, err), conn.Close())
	}
	return pace.New(conn, mg.bandwidth), nil
}

// connect prefers migration.network, but does not depend on it: a host that shuts down cannot wait
// for its repair.
func (mg *Migrations) connect(ctx context.Context, to haven.HostID) (net.Conn, error) {
	usual, ok := mg.d.Hosts.APIAddress(to)
	if !ok {
		return nil, fmt.Errorf("address of host %s: %w", to, haven.ErrNotFound)
	}
	cfg := mg.d.Config.Current()
	if addr, ok := cfg.MigrationAddress(to); ok && addr != cfg.Hosts[to].Address {
		conn, err := mg.d.Mux.Migrations().Dial(ctx, to, netip.AddrPortFrom(addr, uint16(cfg.API.Port)).String())
		if err == nil || ctx.Err() != nil {
			return conn, err
		}
		mg.d.Log.Warn("the target cannot be reached on migration.network; using any path that works", "to", to, "error", err)
	}
	conn, err := mg.d.Mux.Migrations().Dial(ctx, to, usual)
	if network := cfg.Migration.Network; err == nil && network.IsValid() {
		if at, bad := netip.ParseAddrPort(conn.RemoteAddr().String()); bad == nil && !network.Contains(at.Addr().Unmap()) {
			mg.d.Log.Warn("a migration runs outside migration.network", "to", to, "address", at.Addr())
		}
	}
	return conn, err
}

// sendHello sends the hello, and returns an error if the target refuses the tunnel.
func sendHello(conn net.Conn, h hello) error {
	if err := conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	if err := json.NewEncoder(conn).Encode(h); err != nil {
		return err
	}
	answer, err := readLine(conn)
	if err != nil {
		return err
	}
	switch {
	case h.Socket == "" && answer == "", h.Socket != "" && answer == memoryAccepted:
		return conn.SetDeadline(time.Time{})
	case answer == "":
		answer = "its agent is older"
	}
	return fmt.Errorf("%w: %s", transfer.ErrRefused, answer)
}

// answerHello sends one line, and removes the connection's deadline.
func answerHello(conn net.Conn, answer string) error {
	answer = strings.ReplaceAll(answer, "\n", "; ")
	_, err := fmt.Fprintln(conn, answer[:min(len(answer), maxHello/2)])
	return errors.Join(err, conn.SetDeadline(time.Time{}))
}

// refuse sends the reason for a refusal, and returns it.
func refuse(conn net.Conn, reason error) error {
	return errors.Join(reason, answerHello(conn, reason.Error()))
}

// readLine reads one line, without consuming anything after it.
func readLine(r io.Reader) (string, error) {
	var line []byte
	var b [1]byte
	for len(line) < maxHello {
		if _, err := io.ReadFull(r, b[:]); err != nil {
			return "", err
		}
		if b[0] == '\n' {
			return string(line), nil
		}
		line = append(line, b[0])
	}
	return "", fmt.Errorf("line longer than %d bytes", maxHello)
}

// RunTarget accepts tunnels for incoming migrations until the listener is closed.
func (mg *Migrations) RunTarget(ctx context.Context) error {
	stream := mg.d.Mux.Migrations()
	slots := make(chan struct{}, arrivalsAtOnce)
	for {
		conn, from, err := stream.Accept()
		if err != nil {
			return err
		}
		select {
		case slots <- struct{}{}:
			mg.d.Tasks.Go(func() {
				defer func() { <-slots }()
				defer func() { _ = conn.Close() }()
				if err := mg.receive(ctx, conn, from); err != nil && ctx.Err() == nil {
					mg.d.Log.Info("migration connection closed", "from", from, "error", err)
				}
			})
		default:
			_ = conn.Close()
		}
	}
}

// receive connects a source to this host's libvirt for as long as the migration is in the ledger.
func (mg *Migrations) receive(ctx context.Context, conn net.Conn, from haven.HostID) error {
	if err := conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	line, err := readLine(conn)
	if err != nil {
		return err
	}
	var h hello
	if err := json.Unmarshal([]byte(line), &h); err != nil {
		return fmt.Errorf("read migration header: %w", err)
	}
	if h.Socket != "" {
		return mg.receiveMemory(ctx, conn, h, from)
	}
	manager, err := mg.dialLibvirt(ctx, h, from)
	if err != nil {
		return refuse(conn, err)
	}
	defer func() { _ = manager.Close() }()
	mg.arrivals.note(h.VM, h.N, from)
	mg.d.Inventory.ExpectArrival(h.VM, h.N, mg.d.Config.Current().Migration.Timeout)
	if err := answerHello(conn, ""); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mg.d.Tasks.Go(func() { mg.watchMigration(ctx, cancel, h, from) })
	CopyBothWays(ctx, conn, manager)
	return nil
}

// dialLibvirt connects to this host's libvirt if the master confirms the migration.
func (mg *Migrations) dialLibvirt(ctx context.Context, h hello, from haven.HostID) (net.Conn, error) {
	if mg.d.Hypervisor == nil {
		return nil, errors.New("this host cannot receive migrations")
	}
	if err := mg.confirm(ctx, h.VM, h.N, from); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	if err := mg.d.Revisions.SaveStored(ctx, h.VM); err != nil {
		return nil, err
	}
	return mg.d.Migrator.Receive(ctx)
}

// watchMigration calls end once the master says that the migration is over. An unreachable master
// does not end it.
func (mg *Migrations) watchMigration(ctx context.Context, end func(), h hello, from haven.HostID) {
	tick := time.NewTicker(confirmInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := mg.confirm(ctx, h.VM, h.N, from); errors.Is(err, ErrMigrationInvalid) {
			end()
			return
		}
	}
}

// CopyBothWays copies in both directions until either side closes or ctx ends.
func CopyBothWays(ctx context.Context, a, b net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _, _ = a.Close(), b.Close() })
	defer stop()
	var both sync.WaitGroup
	for _, pair := range [][2]net.Conn{{a, b}, {b, a}} {
		both.Go(func() {
			defer cancel()
			forward(pair[0], pair[1])
		})
	}
	both.Wait()
}

// forward copies src to dst. TLS returns one record for each read, and each write wakes the reader, so
// bulk data is gathered first.
func forward(dst, src net.Conn) {
	const record, gatherFor = 16 << 10, time.Millisecond
	buf := make([]byte, 256<<10)
	for {
		n, err := src.Read(buf)
		if err == nil && n >= record && src.SetReadDeadline(time.Now().Add(gatherFor)) == nil {
			more, _ := io.ReadFull(src, buf[n:]) // The next read reports a closed connection.
			n, err = n+more, src.SetReadDeadline(time.Time{})
		}
		if n == 0 && err != nil {
			return
		}
		if _, failed := dst.Write(buf[:n]); failed != nil || err != nil {
			return
		}
	}
}
