// Package tlsmux serves Raft and the HTTPS API on one port. Every connection
// is TLS 1.3; the protocol agreed on in the handshake (ALPN) says where it goes:
//
//	haven-raft/1        to the Raft stream; certificates of hosts only
//	haven-migration/1   to the stream of live migrations; likewise
//	haven-report/1      to the stream of reports; likewise
//	haven-standing/1    to the stream on which a host asks whether it is a member;
//	                    certificates of hosts, also of removed ones
//	h2, http/1.1        to the HTTP server; any client; one without a
//	                    certificate authenticates there
//
// A peer is known by its certificate, not by its address. Handshakes are
// bounded in time and number, in all and per address, so that a peer that
// connects and says nothing costs little and keeps nobody else out.
package tlsmux

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// The protocols spoken on the port.
const (
	ProtoRaft       = "haven-raft/1"
	ProtoMigration  = "haven-migration/1"
	ProtoReport     = "haven-report/1"
	ProtoMembership = "haven-standing/1"
	protoH2         = "h2"
	protoHTTP1      = "http/1.1"
)

// trustCheckInterval is how often the certificates of open connections are checked again.
const trustCheckInterval = 10 * time.Second

// hostConns is how many connections one host has to the master: one for reports, one for other
// requests, and one that has broken unnoticed.
const hostConns = 3

// Config configures a Mux. Zero bounds take the defaults named beside them.
type Config struct {
	Stack       netx.Stack
	Addr        string // address to listen on, host:port
	Credentials *pki.Credentials
	Log         *slog.Logger
	// IsMember reports whether a host is a member of the cluster. It keeps out a removed host, whose
	// certificate stays valid until it expires. If IsMember is nil, every host is a member.
	IsMember func(haven.HostID) bool

	// HandshakeTimeout bounds one handshake: 5 s. It is far more than any
	// host in one data centre needs, and short enough to free the slot.
	HandshakeTimeout time.Duration
	// MaxHandshakes (64) and MaxHandshakesPerIP (8) limit the concurrent handshakes. An address at its
	// limit is refused; a host needs fewer. At the total limit, the oldest handshake of the busiest
	// address is closed, so that a few unknown clients cannot keep a host out.
	MaxHandshakes      int
	MaxHandshakesPerIP int
	// Hosts is the number of hosts in the cluster.
	Hosts int
	// MaxConns bounds all open connections: 1024, and hostConns for each of Hosts.
	MaxConns int
	// MaxNonHostConns and MaxNonHostConnsPerIP bound the open connections of clients that are not hosts: 512 and 64.
	// So operators, browsers and unknown clients cannot use up the hosts' connections.
	MaxNonHostConns      int
	MaxNonHostConnsPerIP int
	// Refusals records refused connections. If it is nil, the Mux creates its own.
	Refusals *obs.Refusals
}

func (c Config) withDefaults() Config {
	if c.HandshakeTimeout == 0 {
		c.HandshakeTimeout = 5 * time.Second
	}
	if c.MaxHandshakes == 0 {
		c.MaxHandshakes = 64
	}
	if c.MaxHandshakesPerIP == 0 {
		c.MaxHandshakesPerIP = 8
	}
	if c.MaxNonHostConns == 0 {
		c.MaxNonHostConns = 512
	}
	if c.MaxNonHostConnsPerIP == 0 {
		c.MaxNonHostConnsPerIP = 64
	}
	if c.Refusals == nil {
		c.Refusals = obs.NewRefusals(c.Log, nil)
	}
	return c
}

// Mux is the one listening port of an agent.
type Mux struct {
	cfg               Config
	ln                net.Listener
	tls               *tls.Config
	raft              *queue
	migrations        *queue
	reports           *queue
	membershipQueries *queue
	http              *queue

	mu                sync.Mutex
	hosts             int            // see SetHosts
	conns             int            // open connections
	handshakes        []net.Conn     // handshakes under way, the oldest first
	handshakesPerIP   map[string]int // the same by address
	nonHostConns      int            // open connections of clients that are not hosts
	nonHostConnsPerIP map[string]int // the same by address
	// verifiedChains are the open connections that showed a certificate, with its chains.
	verifiedChains map[*countedConn][][]*x509.Certificate
}

// Listen opens the port. Nothing is accepted before Run.
func Listen(cfg Config) (*Mux, error) {
	cfg = cfg.withDefaults()
	ln, err := cfg.Stack.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", cfg.Addr, err)
	}
	m := &Mux{
		cfg:               cfg,
		ln:                ln,
		hosts:             cfg.Hosts,
		raft:              newQueue(ln.Addr()),
		migrations:        newQueue(ln.Addr()),
		reports:           newQueue(ln.Addr()),
		membershipQueries: newQueue(ln.Addr()),
		http:              newQueue(ln.Addr()),
		handshakesPerIP:   map[string]int{}, nonHostConnsPerIP: map[string]int{}, verifiedChains: map[*countedConn][][]*x509.Certificate{},
	}
	m.tls = cfg.Credentials.ServerConfig([]string{ProtoRaft, ProtoMigration, ProtoReport, ProtoMembership, protoH2, protoHTTP1}, m.allow, protoH2, protoHTTP1, "")
	return m, nil
}

// Addr is the address the port listens on.
func (m *Mux) Addr() net.Addr { return m.ln.Addr() }

// HTTP is the listener for an http.Server: its connections are *tls.Conn with
// the handshake done, which the server then reads the protocol from. Give
// that server a ReadHeaderTimeout and an IdleTimeout.
func (m *Mux) HTTP() net.Listener { return m.http }

// Raft is the stream for Raft.
func (m *Mux) Raft() *Stream { return &Stream{mux: m, proto: ProtoRaft, queue: m.raft} }

// Migrations is the stream for the libvirt and QEMU connections of live migrations.
func (m *Mux) Migrations() *Stream {
	return &Stream{mux: m, proto: ProtoMigration, queue: m.migrations}
}

// Reports is the stream on which hosts report to the master.
func (m *Mux) Reports() *Stream { return &Stream{mux: m, proto: ProtoReport, queue: m.reports} }

// MembershipQueries is the stream on which hosts ask whether they are members.
func (m *Mux) MembershipQueries() *Stream {
	return &Stream{mux: m, proto: ProtoMembership, queue: m.membershipQueries}
}

// Run accepts connections until ctx ends or the listener fails permanently. It returns when all its
// goroutines have ended. Connections that were handed over stay open, and their receivers must close them.
func (m *Mux) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		for sleep.For(ctx, trustCheckInterval) {
			m.CloseUntrusted()
		}
		_ = m.ln.Close()
		_ = m.raft.Close()
		_ = m.migrations.Close()
		_ = m.reports.Close()
		_ = m.membershipQueries.Close()
		_ = m.http.Close()
	})
	delay := time.Duration(0)
	for {
		conn, err := m.ln.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("accept on %s: %w", m.Addr(), err)
			}
			// The likely cause is a temporary lack of file descriptors.
			delay = min(max(2*delay, 5*time.Millisecond), time.Second)
			m.cfg.Log.Warn("cannot accept a connection", "err", err, "retry_after", delay)
			if !sleep.For(ctx, delay) {
				return nil
			}
			continue
		}
		delay = 0
		if !m.admit(conn) {
			m.cfg.Refusals.Refuse(remoteIP(conn), "connection", "why", "too many connections or handshakes")
			_ = conn.Close()
			continue
		}
		wg.Go(func() { m.handshake(ctx, conn) })
	}
}

func remoteIP(conn net.Conn) string { return netx.IPOf(conn.RemoteAddr().String()) }

// admit takes a slot for a connection and its handshake, if the bounds allow
// one more.
func (m *Mux) admit(conn net.Conn) bool {
	ip := remoteIP(conn)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.handshakesPerIP[ip] >= m.cfg.MaxHandshakesPerIP || m.conns >= cmp.Or(m.cfg.MaxConns, 1024+hostConns*m.hosts) {
		return false
	}
	if len(m.handshakes) >= m.cfg.MaxHandshakes {
		m.makeRoom()
	}
	m.conns++
	m.handshakes = append(m.handshakes, conn)
	m.handshakesPerIP[ip]++
	return true
}

// makeRoom ends the oldest handshake of the address that has the most under way. Its
// connection is counted until the handshake notices.
func (m *Mux) makeRoom() {
	oldest := m.handshakes[0]
	for _, c := range m.handshakes {
		if m.handshakesPerIP[remoteIP(c)] > m.handshakesPerIP[remoteIP(oldest)] {
			oldest = c
		}
	}
	m.removeHandshake(oldest)
	_ = oldest.Close()
}

// endHandshake gives the handshake's slot back.
func (m *Mux) endHandshake(conn net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.removeHandshake(conn)
}

// removeHandshake takes a handshake off the list, if it is there still.
func (m *Mux) removeHandshake(conn net.Conn) {
	i := slices.Index(m.handshakes, conn)
	if i < 0 {
		return
	}
	m.handshakes = slices.Delete(m.handshakes, i, i+1)
	ip := remoteIP(conn)
	if m.handshakesPerIP[ip]--; m.handshakesPerIP[ip] == 0 {
		delete(m.handshakesPerIP, ip)
	}
}

// connClosed frees the slots of a closed connection.
func (m *Mux) connClosed(c *countedConn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns--
	delete(m.verifiedChains, c)
	if ip := remoteIP(c.Conn); c.nonHost {
		m.nonHostConns--
		if m.nonHostConnsPerIP[ip]--; m.nonHostConnsPerIP[ip] == 0 {
			delete(m.nonHostConnsPerIP, ip)
		}
	}
}

// admitNonHost takes a slot for a client that is not a host. It returns false if none is free.
func (m *Mux) admitNonHost(c *countedConn) bool {
	ip := remoteIP(c.Conn)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.nonHostConns >= m.cfg.MaxNonHostConns || m.nonHostConnsPerIP[ip] >= m.cfg.MaxNonHostConnsPerIP {
		return false
	}
	c.nonHost = true
	m.nonHostConns++
	m.nonHostConnsPerIP[ip]++
	return true
}

// handshake authenticates the peer, and passes the connection to the queue for its protocol. If ctx
// ends first, the connection is closed.
func (m *Mux) handshake(ctx context.Context, raw net.Conn) {
	counted := &countedConn{Conn: raw, onClose: m.connClosed}
	conn := tls.Server(counted, m.tls)
	ctx, cancel := context.WithTimeout(ctx, m.cfg.HandshakeTimeout)
	defer cancel()
	err := conn.HandshakeContext(ctx)
	if sentPlainHTTP(err) {
		answerPlainHTTP(ctx, raw)
		err = errors.New("the client sent plain HTTP to this HTTPS port")
	}
	m.endHandshake(raw) // makeRoom can no longer close this connection.
	if err != nil {
		if isDisconnect(err) {
			// Other hosts probe whether the port is open, so this does not count as a refusal.
			m.cfg.Log.Debug("connection closed during the TLS handshake", "remote", raw.RemoteAddr().String(), "err", err)
		} else {
			m.cfg.Refusals.Refuse(remoteIP(raw), "handshake", "err", err)
		}
		_ = conn.NetConn().Close()
		return
	}
	if peer, err := pki.PeerIdentity(conn.ConnectionState()); err == nil && peer.IsHost() {
		counted.host = peer.Host
	} else if !m.admitNonHost(counted) {
		m.cfg.Refusals.Refuse(remoteIP(raw), "connection", "why", "too many connections from clients that are not hosts")
		_ = conn.NetConn().Close()
		return
	}
	if chains := conn.ConnectionState().VerifiedChains; len(chains) > 0 {
		m.mu.Lock()
		m.verifiedChains[counted] = chains
		m.mu.Unlock()
	}
	target := m.http
	switch conn.ConnectionState().NegotiatedProtocol {
	case ProtoRaft:
		target = m.raft
	case ProtoMigration:
		target = m.migrations
		counted.ahead = bufio.NewReaderSize(raw, readAhead)
	case ProtoReport:
		target = m.reports
	case ProtoMembership:
		target = m.membershipQueries
	}
	if !target.put(ctx, conn) {
		m.cfg.Log.Warn("connection dropped: the agent did not accept it in time", "remote", raw.RemoteAddr().String())
		_ = conn.NetConn().Close()
	}
}

// isDisconnect reports whether a handshake failed because the peer disconnected or this agent is stopping.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, context.Canceled)
}

// countedConn reports once when it is closed.
type countedConn struct {
	net.Conn
	nonHost bool          // not a host; set before the connection is shared
	host    haven.HostID  // likewise; empty if nonHost is set
	ahead   *bufio.Reader // likewise; nil unless it carries a migration
	once    sync.Once
	onClose func(*countedConn)
}

// readAhead saves system calls: TLS reads about one record at a time.
const readAhead = 256 << 10

func (c *countedConn) Read(p []byte) (int, error) {
	if c.ahead != nil {
		return c.ahead.Read(p)
	}
	return c.Conn.Read(p)
}

func (c *countedConn) Close() error {
	c.once.Do(func() { c.onClose(c) })
	return c.Conn.Close()
}

// queue is a listener that is fed with connections.
type queue struct {
	addr  net.Addr
	conns chan *tls.Conn
	done  chan struct{}
	once  sync.Once
}

func newQueue(addr net.Addr) *queue {
	return &queue{addr: addr, conns: make(chan *tls.Conn), done: make(chan struct{})}
}

// put hands conn over; it gives up when ctx ends.
func (q *queue) put(ctx context.Context, conn *tls.Conn) bool {
	select {
	case q.conns <- conn:
		return true
	case <-q.done:
	case <-ctx.Done():
	}
	return false
}

// Accept waits for the next connection.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

// Close ends Accept. It does not close the port.
func (q *queue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

// Addr is the address of the port.
func (q *queue) Addr() net.Addr { return q.addr }

// Stream carries one protocol between hosts.
type Stream struct {
	mux   *Mux
	proto string
	queue *queue
}

// Accept waits for the next connection and reports which host is at its other
// end, by its certificate.
func (s *Stream) Accept() (net.Conn, haven.HostID, error) {
	for {
		conn, err := s.queue.Accept()
		if err != nil {
			return nil, "", err
		}
		peer, err := pki.PeerIdentity(conn.(*tls.Conn).ConnectionState())
		if err != nil || !peer.IsHost() { // The handshake has checked this too.
			_ = conn.(*tls.Conn).NetConn().Close()
			continue
		}
		return conn, peer.Host, nil
	}
}

// ErrUnsupportedProtocol is returned when a host does not know a stream's protocol: its agent is older.
var ErrUnsupportedProtocol = errors.New("the host does not know this protocol")

// Dial connects to a host's end of the stream at addr and makes sure that it is that host.
// See ErrUnsupportedProtocol.
func (s *Stream) Dial(ctx context.Context, host haven.HostID, addr string) (net.Conn, error) {
	// Offer HTTP/2 too. Without a common protocol the handshake would fail, and an older agent would log a refusal.
	conn, err := dial(ctx, s.mux.cfg.Stack, s.mux.cfg.Credentials, host, addr, []string{s.proto, protoH2})
	if err != nil {
		return nil, err
	}
	if conn.ConnectionState().NegotiatedProtocol != s.proto {
		_ = conn.Close()
		return nil, notConnected{fmt.Errorf("speak %s with host %s: %w", s.proto, host, ErrUnsupportedProtocol)}
	}
	return conn, nil
}

// Close ends Accept. Connections and the port stay as they are.
func (s *Stream) Close() error { return s.queue.Close() }
