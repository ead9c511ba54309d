package fdhold

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"
)

// Store keeps a file open even if the server's process is killed.
type Store interface {
	Add(fd int) error
	Clear() error
}

// Server holds at most one file.
type Server struct {
	store Store

	mu   sync.Mutex
	held int
}

// NewServer returns a server that holds nothing yet. Only process 1, which cannot be killed,
// may pass a nil store.
func NewServer(store Store) *Server { return &Server{store: store, held: noFile} }

// Serve answers requests in the order of their arrival, until the listener is closed.
func (s *Server) Serve(l *net.UnixListener) error {
	for {
		conn, err := l.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept a request: %w", err)
		}
		_ = s.answer(conn) // The client sees the failure.
		_ = conn.Close()
	}
}

func (s *Server) answer(conn *net.UnixConn) error {
	if err := conn.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return err
	}
	request, fd, err := receive(conn)
	if request != requestHold || err != nil {
		closeFile(fd)
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case request == requestHold:
		err = s.hold(fd)
	case request == requestRelease:
		err = s.release()
	case request != requestTake:
		err = fmt.Errorf("unknown request %q", request)
	case s.held == noFile:
		return send(conn, []byte{replyEmpty}, noFile)
	default:
		return send(conn, []byte{replyOK}, s.held)
	}
	if err != nil {
		return send(conn, append([]byte{replyFailed}, err.Error()...), noFile)
	}
	return send(conn, []byte{replyOK}, noFile)
}

// hold takes ownership of fd.
func (s *Server) hold(fd int) error {
	if fd == noFile {
		return errors.New("the request has no file")
	}
	if s.held != noFile {
		defer closeFile(fd)
		if !sameFile(fd, s.held) {
			return errors.New("another file is held already")
		}
		return nil
	}
	if s.store != nil {
		if err := s.store.Add(fd); err != nil {
			closeFile(fd)
			return errors.Join(err, s.store.Clear())
		}
	}
	s.held = fd
	return nil
}

func (s *Server) release() error {
	if s.store != nil {
		if err := s.store.Clear(); err != nil {
			return err
		}
	}
	closeFile(s.held)
	s.held = noFile
	return nil
}

func sameFile(a, b int) bool {
	var x, y syscall.Stat_t
	return syscall.Fstat(a, &x) == nil && syscall.Fstat(b, &y) == nil && x.Dev == y.Dev && x.Ino == y.Ino
}
