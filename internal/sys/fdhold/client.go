// Package fdhold keeps one file open after the process that opened it has exited. The agent uses it
// for the watchdog device, because the last close of that restarts its countdown.
//
// A request is one byte on a new connection to a Unix socket. The reply is a status byte and, after a
// failure, its text. A file descriptor is passed with the first byte. A server keeps running through
// package upgrades, so this protocol must not change.
package fdhold

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// WatchdogSocket is where haven-watchdog.socket listens.
const WatchdogSocket = "/run/haven-watchdog.sock"

// ErrEmpty is returned by Take if the server holds no file.
var ErrEmpty = errors.New("no file is held")

const (
	requestHold    = 'H'
	requestTake    = 'T'
	requestRelease = 'R'

	replyOK     = '+'
	replyEmpty  = '0'
	replyFailed = '-'

	// exchangeTimeout bounds one request. It is short because the caller does not feed the watchdog meanwhile.
	exchangeTimeout = time.Second
	noFile          = -1
)

// Client is the path of a server's socket.
type Client string

// Hold gives the server a copy of fd. After a nil error the file stays open until Release,
// whichever process exits. After any other result it may or may not be held.
func (c Client) Hold(fd int) error { return c.exchangeOnly(requestHold, fd) }

// Take returns a copy of the held file's descriptor. The server keeps its own.
func (c Client) Take() (fd int, err error) {
	if fd, err = c.exchange(requestTake, noFile); err == nil && fd == noFile {
		err = fmt.Errorf("%s: the reply has no file", c)
	}
	return fd, err
}

// Ping returns an error unless the server answers. It changes nothing.
func (c Client) Ping() error {
	if err := c.exchangeOnly(requestTake, noFile); !errors.Is(err, ErrEmpty) {
		return err
	}
	return nil
}

// Release makes the server close its copies. It succeeds if there are none.
func (c Client) Release() error { return c.exchangeOnly(requestRelease, noFile) }

func (c Client) exchangeOnly(request byte, fd int) error {
	got, err := c.exchange(request, fd)
	closeFile(got)
	return err
}

func (c Client) exchange(request byte, fd int) (int, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: string(c)}) //nolint:forbidigo // A local socket that passes files; the simulator has its own holder.
	if err != nil {
		return noFile, err
	}
	defer conn.Close() //nolint:errcheck // The reply was read.
	if err := errors.Join(conn.SetDeadline(time.Now().Add(exchangeTimeout)), send(conn, []byte{request}, fd)); err != nil {
		return noFile, err
	}
	reply, got, err := receive(conn)
	if err == nil && reply == replyOK {
		return got, nil
	}
	closeFile(got)
	switch {
	case err != nil:
		return noFile, err
	case reply == replyEmpty:
		return noFile, ErrEmpty
	}
	text, _ := io.ReadAll(io.LimitReader(conn, 1024)) // A part of the text is better than none.
	return noFile, fmt.Errorf("%s: %s", c, text)
}

// Unreachable reports whether a request failed because no server listens, so that it had no effect.
func Unreachable(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

func send(conn *net.UnixConn, data []byte, fd int) error {
	var rights []byte
	if fd != noFile {
		rights = syscall.UnixRights(fd)
	}
	_, _, err := conn.WriteMsgUnix(data, rights, nil)
	return err
}

// receive reads one byte and the file that came with it, if any.
func receive(conn *net.UnixConn) (b byte, fd int, err error) {
	data, control := make([]byte, 1), make([]byte, syscall.CmsgSpace(4))
	n, controlLen, _, _, err := conn.ReadMsgUnix(data, control)
	if err != nil {
		return 0, noFile, err
	}
	if n == 0 {
		return 0, noFile, io.ErrUnexpectedEOF
	}
	messages, err := syscall.ParseSocketControlMessage(control[:controlLen])
	fd = noFile
	for _, m := range messages {
		fds, _ := syscall.ParseUnixRights(&m) // Other kinds of message have none.
		for _, next := range fds {
			closeFile(fd)
			fd = next
		}
	}
	return data[0], fd, err
}

func closeFile(fd int) {
	if fd != noFile {
		_ = syscall.Close(fd) // Nothing was written through it.
	}
}
