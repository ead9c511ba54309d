package system

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// listenLocal opens the socket for operators on this host. Only root and the agent's user may
// connect: both the file mode and the peer's credentials are checked.
func listenLocal(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	if err := removeSocket(path); err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	l, err := net.Listen("unix", path) //nolint:forbidigo // a socket of this host, not of the network
	if err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		_ = l.Close()
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	return ownersOnly{l}, nil
}

// ownersOnly accepts only root and this process's user, even if the socket's mode was changed.
type ownersOnly struct{ net.Listener }

func (l ownersOnly) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if uid, err := peerUser(conn); err == nil && (uid == 0 || int(uid) == os.Geteuid()) {
			return conn, nil
		}
		_ = conn.Close()
	}
}

// peerUser returns the user at the other end of a Unix socket.
func peerUser(conn net.Conn) (uid uint32, err error) {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return 0, errors.New("not a local socket")
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var cred *unix.Ucred
	if cerr := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); cerr != nil || err != nil {
		return 0, errors.Join(cerr, err)
	}
	return cred.Uid, nil
}

// removeSocket removes the socket that a killed agent left behind. It leaves any other kind of file
// alone.
func removeSocket(path string) error {
	if found, err := staleSocket(path); !found {
		return err
	}
	return os.Remove(path)
}

// staleSocket reports whether a socket is at path. Any other file there is an error.
func staleSocket(path string) (bool, error) {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case info.Mode().Type() != os.ModeSocket:
		return false, fmt.Errorf("%s exists and is not a socket", path)
	}
	return true, nil
}
