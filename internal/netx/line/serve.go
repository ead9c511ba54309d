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

// quietFor bounds the wait for a whole question, and for its answer to leave.
const quietFor = 30 * time.Second

// ErrPanicked is told when Answer panicked. That ends its line, and nothing else.
var ErrPanicked = errors.New("panic")

// Peer is who asks.
type Peer struct {
	Host haven.HostID
	Addr net.Addr
}

// Server is the answering end of the lines of all hosts.
type Server struct {
	// Accept waits for a connection, and tells which host has proved to be at its other end.
	Accept func() (net.Conn, haven.HostID, error)
	// Limit is the most octets of a question.
	Limit int
	// Answer is called for one question of a line at a time, and for none that a newer one has
	// overtaken meanwhile: its asker has given it up.
	Answer func(ctx context.Context, from Peer, question []byte) []byte
	// Ended tells why a line did.
	Ended func(from Peer, why error)

	mu    sync.Mutex
	inUse map[haven.HostID]net.Conn
}

// Run answers until Accept fails, which it must when the context ends; then it ends all lines.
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

// serve returns why the line has ended.
func (s *Server) serve(ctx context.Context, from Peer, conn net.Conn) error {
	defer s.leave(from.Host, conn)
	defer context.AfterFunc(ctx, func() { cut(conn) })()
	newest, answered := make(chan question, 1), make(chan error, 1)
	go func() {
		answered <- s.answer(ctx, from, conn, newest)
		cut(conn)
	}()
	err := s.listen(from, conn, newest)
	close(newest)
	if failed := <-answered; failed != nil && (errors.Is(err, net.ErrClosed) || errors.Is(failed, ErrPanicked)) {
		return failed
	}
	return err
}

// listen keeps the newest question ready. Were all kept, a slow master would hear a host long after its death.
func (s *Server) listen(from Peer, conn net.Conn, newest chan question) error {
	in := reader{from: conn, limit: s.Limit}
	for first := true; ; first = false {
		_ = conn.SetReadDeadline(time.Now().Add(quietFor))
		number, body, err := in.next()
		if err != nil {
			return fmt.Errorf("read question: %w", err)
		}
		if first { // Not sooner: of the connections that a host opens side by side it uses one.
			s.use(from.Host, conn)
		}
		select { // Nobody else sends, so there is room after this.
		case <-newest:
		default:
		}
		newest <- question{number, slices.Clone(body)}
	}
}

func (s *Server) answer(ctx context.Context, from Peer, conn net.Conn, newest <-chan question) (err error) {
	defer func() {
		if p := recover(); p != nil { // As in net/http: else one report could end one master after the other.
			err = fmt.Errorf("%w: %v\n%s", ErrPanicked, p, debug.Stack())
		}
	}()
	for q := range newest {
		answer := s.Answer(ctx, from, q.body)
		_ = conn.SetWriteDeadline(time.Now().Add(quietFor))
		if err := write(conn, q.number, answer); err != nil {
			return fmt.Errorf("send answer: %w", err)
		}
	}
	return nil
}

// use ends the line that a host had before.
func (s *Server) use(host haven.HostID, conn net.Conn) {
	s.mu.Lock()
	old := s.inUse[host]
	s.inUse[host] = conn
	s.mu.Unlock()
	if old != nil {
		cut(old)
	}
}

func (s *Server) leave(host haven.HostID, conn net.Conn) {
	s.mu.Lock()
	if s.inUse[host] == conn {
		delete(s.inUse, host)
	}
	s.mu.Unlock()
	cut(conn)
}
