package fdhold

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// storedName names the file in systemd's file descriptor store.
const storedName = "held"

// RunService is a socket-activated systemd service that keeps its file in the unit's file
// descriptor store. It returns at a signal from stop, but only while it holds nothing: systemd
// empties the store when the unit stops.
func RunService(getenv func(string) string, stop <-chan os.Signal, log io.Writer) error {
	const firstPassed = 3
	if getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return errors.New("no socket was passed; run 'systemctl start haven-watchdog.socket' instead")
	}
	s := NewServer(systemdStore{socket: getenv("NOTIFY_SOCKET"), manager: os.Getppid()})
	var listener *net.UnixListener
	for i, name := range strings.Split(getenv("LISTEN_FDNAMES"), ":") {
		if name == storedName {
			s.held = firstPassed + i
			continue
		}
		l, err := net.FileListener(os.NewFile(uintptr(firstPassed+i), name))
		if err != nil {
			return fmt.Errorf("use socket %s: %w", name, err)
		}
		listener, _ = l.(*net.UnixListener)
	}
	if listener == nil {
		return errors.New("no Unix socket was passed")
	}
	failed := make(chan error, 1)
	go func() { failed <- s.Serve(listener) }()
	for {
		select {
		case err := <-failed:
			return err
		case <-stop:
			if s.mu.Lock(); s.held == noFile {
				return nil // The lock stays taken, so that no file is accepted before the exit.
			}
			s.mu.Unlock()
			fmt.Fprintln(log, "not stopping: the watchdog is armed; stop havend first")
		}
	}
}

// systemdStore is the file descriptor store of this process's unit.
type systemdStore struct {
	socket  string
	manager int // process ID
}

// Add looks for the file among the manager's own, because systemd does not report a refusal.
func (s systemdStore) Add(fd int) error {
	if err := s.notify("FDSTORE=1\nFDPOLL=0\nFDNAME="+storedName, fd); err != nil {
		return err
	}
	want, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return err
	}
	open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.manager)) // The pattern is valid.
	for _, link := range open {
		if to, err := os.Readlink(link); err == nil && to == want {
			return nil
		}
	}
	return fmt.Errorf("systemd did not store %s; the unit needs FileDescriptorStoreMax=1 and NotifyAccess=main", want)
}

// Clear removes the file from the store.
func (s systemdStore) Clear() error { return s.notify("FDSTOREREMOVE=1\nFDNAME="+storedName, noFile) }

// notify sends a message and waits until systemd has processed it, as sd_notify_barrier does.
func (s systemdStore) notify(message string, fd int) error {
	sock, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	defer closeFile(sock)
	post := func(text string, fd int) error {
		var rights []byte
		if fd != noFile {
			rights = syscall.UnixRights(fd)
		}
		return syscall.Sendmsg(sock, []byte(text), rights, &syscall.SockaddrUnix{Name: s.socket}, 0)
	}
	r, w, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	defer r.Close() //nolint:errcheck // It is only read.
	if err := errors.Join(post(message, fd), post("BARRIER=1", int(w.Fd())), w.Close(), r.SetReadDeadline(time.Now().Add(5*time.Second))); err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	if _, err := io.Copy(io.Discard, r); err != nil {
		return fmt.Errorf("wait for systemd: %w", err)
	}
	return nil
}
