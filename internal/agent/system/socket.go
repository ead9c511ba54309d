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

// listenLocal opens the socket for operators on this host. It is for root, and the
// user that the agent runs as: the file's mode says so, and the kernel of who connects.
func listenLocal(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	if err := removeSocket(path); err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	old := unix.Umask(0o177)
	l, err := net.Listen("unix", path) //nolint:forbidigo // a socket of this host, not of the network
	unix.Umask(old)
	if err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	return ownersOnly{l}, nil
}

// ownersOnly lets nobody in but root and the user that this process runs as, also when
// somebody changed the mode of the socket's file.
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

// peerUser is whom the kernel names as the other end of a connection on this host.
func peerUser(conn net.Conn) (uid uint32, err error) {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return 0, errors.New("no socket of this host")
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

// removeSocket removes the socket that an agent left behind which was killed.
// What is not a socket is somebody else's.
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
		return false, fmt.Errorf("%s is in the way, and is not a socket", path)
	}
	return true, nil
}
