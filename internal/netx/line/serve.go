package line

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// messageTimeout bounds the wait for a complete request, and for writing its answer.
const messageTimeout = 30 * time.Second

// ErrPanicked is passed to Server.Ended if Answer panicked. Only that connection is closed.
var ErrPanicked = errors.New("panic")

// Peer identifies a client.
type Peer struct {
	Host haven.HostID
	Addr net.Addr
}

// Server answers the requests of all hosts.
type Server struct {
	// Accept waits for a connection, and returns it with the authenticated host at its other end.
	Accept func() (net.Conn, haven.HostID, error)
	// Limit is the largest request, in bytes.
	Limit int
	// Answer handles one request of a connection at a time. A waiting request is dropped when a newer one
	// arrives, because the client has given up on it.
	Answer func(ctx context.Context, from Peer, question []byte) []byte
	// Ended is called with the reason when a connection ends.
	Ended func(from Peer, why error)

	mu    sync.Mutex
	inUse map[haven.HostID]net.Conn
}

// Run serves until Accept fails, and then closes all connections. Accept must fail when the context ends.
func (s *Server) Run(ctx context.Context) error {
	var lines sync.WaitGroup
	defer lines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.inUse = map[haven.HostID]net.Conn{}
	for {
		conn, host, err := s.Accept()
		if err != nil {
			return fmt.Errorf("accept line: %w", err)
		}
		lines.Go(func() {
			from := Peer{host, conn.RemoteAddr()}
			s.Ended(from, s.serve(ctx, from, conn))
		})
	}
}

type question struct {
	number uint32
	body   []byte
}

// serve handles one connection, and returns why it ended.
func (s *Server) serve(ctx context.Context, from Peer, conn net.Conn) error {
	defer s.removeConn(from.Host, conn)
	defer context.AfterFunc(ctx, func() { closeRaw(conn) })()
	newest, answered := make(chan question, 1), make(chan error, 1)
	go func() {
		answered <- s.answer(ctx, from, conn, newest)
		closeRaw(conn)
	}()
	err := s.readRequests(from, conn, newest)
	close(newest)
	if failed := <-answered; failed != nil && (errors.Is(err, net.ErrClosed) || errors.Is(failed, ErrPanicked)) {
		return failed
	}
	return err
}

// readRequests reads requests, and keeps only the newest. With a queue, a slow master would still process a
// host's reports long after that host has died.
func (s *Server) readRequests(from Peer, conn net.Conn, newest chan question) error {
	in := reader{from: conn, limit: s.Limit}
	for first := true; ; first = false {
		_ = conn.SetReadDeadline(time.Now().Add(messageTimeout))
		number, body, err := in.next()
		if err != nil {
			return fmt.Errorf("read question: %w", err)
		}
		if first { // A host may open several connections at once. The first request shows which one it uses.
			s.setCurrentConn(from.Host, conn)
		}
		select { // This is the only sender, so the channel has room afterwards.
		case <-newest:
		default:
		}
		newest <- question{number, slices.Clone(body)}
	}
}

func (s *Server) answer(ctx context.Context, from Peer, conn net.Conn, newest <-chan question) (err error) {
	defer func() {
		if p := recover(); p != nil { // As in net/http. Otherwise one bad report could crash one master after another.
			err = fmt.Errorf("%w: %v\n%s", ErrPanicked, p, debug.Stack())
		}
	}()
	for q := range newest {
		answer := s.Answer(ctx, from, q.body)
		_ = conn.SetWriteDeadline(time.Now().Add(messageTimeout))
		if err := write(conn, q.number, answer); err != nil {
			return fmt.Errorf("send answer: %w", err)
		}
	}
	return nil
}

// setCurrentConn makes conn a host's current connection, and closes its previous one.
func (s *Server) setCurrentConn(host haven.HostID, conn net.Conn) {
	s.mu.Lock()
	old := s.inUse[host]
	s.inUse[host] = conn
	s.mu.Unlock()
	if old != nil {
		closeRaw(old)
	}
}

func (s *Server) removeConn(host haven.HostID, conn net.Conn) {
	s.mu.Lock()
	if s.inUse[host] == conn {
		delete(s.inUse, host)
	}
	s.mu.Unlock()
	closeRaw(conn)
}
