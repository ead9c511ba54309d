package vms

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/peer"
)

// What VM managers say to each other in a migration goes through the agents: from the
// source's to its agent on a private socket, from there over mutual TLS to the
// target's agent, and on to the target's VM manager. So no VM manager listens to the
// network, and nobody reaches one but for a migration that the ledger has.

// Bounds of the ways between VM managers.
const (
	arrivalsAtOnce = 16
	helloTimeout   = 10 * time.Second
	MaxHello       = 1 << 10
	// standsEvery is how often the target asks whether a migration still stands: a
	// source that lost its power closes no connection.
	standsEvery = 5 * time.Second
)

// Hello is the first line on the way to a VM manager. It is answered with a line that
// is empty, or says why not.
type Hello struct {
	VM haven.VMID `json:"vm"`
	N  int        `json:"n"`
}

// arrivals are the VMs that came here by migrations, or are on their way.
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
		if time.Since(old.at) > keepMoves {
			delete(r.all, id)
		}
	}
	r.all[vm] = arrival{n, from, time.Now()}
}

// from says whether a VM came from a host by a migration.
func (r *arrivals) from(vm haven.VMID, n int, host haven.HostID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, ok := r.all[vm]
	return ok && known.n == n && known.from == host
}

// dialTarget opens a way to the target's VM manager.
func (mg *Migrations) dialTarget(ctx context.Context, q peer.MigrateRequest) (net.Conn, error) {
	addr, ok := mg.d.Hosts.APIAddress(q.To)
	if !ok {
		return nil, fmt.Errorf("address of host %s: %w", q.To, haven.ErrNotFound)
	}
	conn, err := mg.d.Mux.Migrations().Dial(ctx, q.To, addr)
	if err != nil {
		return nil, err
	}
	if err := Greet(conn, Hello{q.VM, q.N}); err != nil {
		return nil, errors.Join(fmt.Errorf("reach the VM manager of %s: %w", q.To, err), conn.Close())
	}
	return conn, nil
}

// Greet says what the way is for, and hears whether it is open.
func Greet(conn net.Conn, h Hello) error {
	if err := conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	if err := json.NewEncoder(conn).Encode(h); err != nil {
		return err
	}
	answer, err := ReadLine(conn)
	if err != nil {
		return err
	}
	if answer != "" {
		return errors.New(answer)
	}
	return conn.SetDeadline(time.Time{})
}

// ReadLine reads up to the end of a line and nothing behind it.
func ReadLine(r io.Reader) (string, error) {
	var line []byte
	var b [1]byte
	for len(line) < MaxHello {
		if _, err := io.ReadFull(r, b[:]); err != nil {
			return "", err
		}
		if b[0] == '\n' {
			return string(line), nil
		}
		line = append(line, b[0])
	}
	return "", fmt.Errorf("a line of more than %d octets", MaxHello)
}

// RunTarget lets migrations in.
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
				if err := mg.Receive(ctx, conn, from); err != nil && ctx.Err() == nil {
					mg.d.Log.Info("a way for a migration is closed", "from", from, "error", err)
				}
			})
		default:
			_ = conn.Close()
		}
	}
}

// Receive connects a source with this host's VM manager, for as long as the ledger has
// the migration.
func (mg *Migrations) Receive(ctx context.Context, conn net.Conn, from haven.HostID) error {
	if err := conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	line, err := ReadLine(conn)
	if err != nil {
		return err
	}
	var h Hello
	if err := json.Unmarshal([]byte(line), &h); err != nil {
		return fmt.Errorf("read what it is for: %w", err)
	}
	manager, err := mg.openManager(ctx, h, from)
	answer := ""
	if err != nil {
		answer = err.Error()
	} else {
		defer func() { _ = manager.Close() }()
		mg.arrivals.note(h.VM, h.N, from)
	}
	w := bufio.NewWriter(conn)
	fmt.Fprintln(w, answer[:min(len(answer), MaxHello/2)])
	if err := errors.Join(err, w.Flush(), conn.SetDeadline(time.Time{})); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mg.d.Tasks.Go(func() { mg.whileStanding(ctx, cancel, h, from) })
	Carry(ctx, conn, manager)
	return nil
}

// openManager connects to this host's VM manager when the master says so.
func (mg *Migrations) openManager(ctx context.Context, h Hello, from haven.HostID) (net.Conn, error) {
	if mg.d.Mover == nil {
		return nil, errors.New("this host cannot take VMs by migration")
	}
	if err := mg.moveStands(ctx, h.VM, h.N, from); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	return mg.d.Mover.Receive(ctx)
}

// whileStanding ends a way when the master says that its migration is over. That
// nobody answers ends nothing.
func (mg *Migrations) whileStanding(ctx context.Context, end func(), h Hello, from haven.HostID) {
	tick := time.NewTicker(standsEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := mg.moveStands(ctx, h.VM, h.N, from); errors.Is(err, ErrNotStanding) {
			end()
			return
		}
	}
}

// Carry copies both ways until one side ends, or the context.
func Carry(ctx context.Context, a, b net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _, _ = a.Close(), b.Close() })
	defer stop()
	var both sync.WaitGroup
	for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
		both.Go(func() {
			defer cancel()
			_, _ = io.Copy(way[0], way[1]) // Its end is all that is to be known.
		})
	}
	both.Wait()
}
