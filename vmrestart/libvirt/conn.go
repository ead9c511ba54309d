package libvirt

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
)

// The RPC's framing: a length that counts itself, then six words of header, all
// big-endian (libvirt's src/rpc/virnetprotocol.x).
const (
	headerLen = 28
	maxPacket = 32<<20 + headerLen // VIR_NET_MESSAGE_MAX

	remoteProgram = 0x20008086
	typeMessage   = 2
	typeReply     = 1
	statusError   = 1
	procRebootEv  = 319 // REMOTE_PROC_DOMAIN_EVENT_CALLBACK_REBOOT
	procIOErrorEv = 324 // REMOTE_PROC_DOMAIN_EVENT_CALLBACK_IO_ERROR_REASON
	procClosedEv  = 362 // REMOTE_PROC_CONNECT_EVENT_CONNECTION_CLOSED

	// errorHeadLen covers the first two words of an error: its code and its origin.
	errorHeadLen = 8
	originRPC    = 7 // VIR_FROM_RPC
)

// eventHandler gets each event of a connection. It must not block.
type eventHandler func(procedure uint32, body []byte)

// framedConn wraps the connection for the client library. The library panics on a packet shorter than its
// header and loops on temporary errors, so guard passes neither on. It also intercepts events, to
// avoid the library's event streams, which can deadlock.
type framedConn struct {
	net.Conn
	onEvent eventHandler

	head []byte // the part of the current header that the library has not read yet
	left int    // unread bytes of the current payload

	// broken is set if the daemon has lost a daemon behind it, which makes the connection useless.
	broken atomic.Bool

	dead     chan struct{} // closed when reading has ended
	deadOnce sync.Once
}

func newFramedConn(conn net.Conn, onEvent eventHandler) *framedConn {
	return &framedConn{Conn: conn, onEvent: onEvent, dead: make(chan struct{})}
}

// Read is called by the library's one reading goroutine.
func (g *framedConn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for len(g.head) == 0 && g.left == 0 {
		if err := g.next(); err != nil {
			return 0, g.end()
		}
	}
	if len(g.head) > 0 {
		n := copy(p, g.head)
		g.head = g.head[n:]
		return n, nil
	}
	n, err := g.Conn.Read(p[:min(len(p), g.left)])
	g.left -= n
	if err != nil {
		return n, g.end()
	}
	return n, nil
}

// next reads and validates the header of the next packet.
func (g *framedConn) next() error {
	var head [headerLen]byte
	if _, err := io.ReadFull(g.Conn, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size < headerLen || size > maxPacket {
		return fmt.Errorf("packet of %d bytes", size)
	}
	word := func(i int) uint32 { return binary.BigEndian.Uint32(head[4*i:]) }
	g.head, g.left = head[:], int(size)-headerLen
	switch event := word(4) == typeMessage; {
	case word(1) != remoteProgram:
	case event && word(3) == procClosedEv:
		return errors.New("the daemon behind the proxy has closed its connection")
	case event && g.onEvent != nil:
		return g.takeEvent(word(3))
	case word(4) == typeReply && word(6) == statusError && g.left >= errorHeadLen:
		return g.readErrorHead()
	}
	return nil
}

// takeEvent passes an event to the handler instead of the library.
func (g *framedConn) takeEvent(procedure uint32) error {
	body := make([]byte, g.left)
	g.head, g.left = nil, 0
	if _, err := io.ReadFull(g.Conn, body); err != nil {
		return err
	}
	g.onEvent(procedure, body)
	return nil
}

// readErrorHead recognises a lost daemon by the origin of an error, which the library
// drops. Unlike the message, the origin does not depend on the daemon's language.
func (g *framedConn) readErrorHead() error {
	var head [errorHeadLen]byte
	if _, err := io.ReadFull(g.Conn, head[:]); err != nil {
		return err
	}
	code, origin := lv.ErrorNumber(binary.BigEndian.Uint32(head[:])), lv.ErrorDomain(binary.BigEndian.Uint32(head[4:]))
	if origin == originRPC && (code == lv.ErrInternalError || code == lv.ErrSystemError) {
		g.broken.Store(true)
	}
	g.head, g.left = append(g.head, head[:]...), g.left-errorHeadLen
	return nil
}

// end closes the connection. It always returns io.EOF, because the library retries temporary errors forever.
func (g *framedConn) end() error {
	_ = g.Close()
	g.deadOnce.Do(func() { close(g.dead) })
	return io.EOF
}

// session is one open connection to libvirtd. It is never reused after it ends, because the library's
// objects do not survive a reconnect.
type session struct {
	l *lv.Libvirt
	g *framedConn
}

func (s *session) close() { _ = s.g.Close() }

// logoutLimit is how long libvirtd may take to acknowledge the end of a connection.
const logoutLimit = 100 * time.Millisecond

// logout announces the end of the connection, and closes it. libvirtd logs an I/O error for each
// connection that ends unannounced.
func (s *session) logout() {
	defer s.close() // This also ends a call that is still waiting.
	if !s.alive() {
		return
	}
	answered := make(chan error, 1)
	go func() { answered <- s.l.ConnectClose() }()
	select {
	case <-answered: //nolint:errcheck // The connection is closed even if the logout fails.
	case <-time.After(logoutLimit):
	}
}

func (s *session) alive() bool {
	select {
	case <-s.g.dead:
		return false
	default:
		return !s.g.broken.Load()
	}
}

// connect dials libvirtd and opens the driver. It returns within limit, even if libvirtd hangs.
func (o *Options) connect(ctx context.Context, limit time.Duration, onEvent eventHandler) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := o.dial(ctx)
	if err != nil {
		return nil, err
	}
	g := newFramedConn(conn, onEvent)
	stop := context.AfterFunc(ctx, func() { _ = g.Close() })
	l := lv.NewWithDialer(dialers.NewAlreadyConnected(g))
	err = l.ConnectToURI(lv.ConnectURI(o.URI))
	if err == nil {
		// A proxy keeps this connection open when the daemon behind it ends, and reports
		// that only on request. Not every libvirt knows the request.
		if closeErr := l.ConnectRegisterCloseCallback(); !FromLibvirt(closeErr) {
			err = closeErr
		}
	}
	if !stop() {
		err = errors.Join(fmt.Errorf("no answer within %v", limit), err)
	}
	if err != nil {
		_ = g.Close()
		return nil, fmt.Errorf("open %s at %s: %w", o.URI, o.Socket, err)
	}
	return &session{l: l, g: g}, nil
}
