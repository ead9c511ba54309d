package nfs4

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/oncrpc"
)

const (
	nfsProgram, nfsVersion           = 100003, 4
	nullProcedure, compoundProcedure = 0, 1
	maxOwner                         = 1024 // NFS4_OPAQUE_LIMIT
)

var errTimeout = errors.New("the server did not answer in time")

// transportError is a failure of the network or of RPC. It says nothing about how the server treats clients.
type transportError struct{ error }

func (e transportError) Unwrap() error { return e.error }

// connection makes calls in the name of one client.
type connection struct {
	conn   net.Conn
	client Client
}

func (c Caller) connect(ctx context.Context, client Client) (connection, error) {
	switch {
	case client.Minor != 1 && client.Minor != 2:
		return connection{}, fmt.Errorf("NFS 4.%d is not supported", client.Minor)
	case client.Owner == "" || len(client.Owner) > maxOwner:
		return connection{}, fmt.Errorf("the client's name must have 1 to %d bytes", maxOwner)
	}
	conn, err := c.open(ctx, client.Server)
	conn.client = client
	return conn, err
}

func (c Caller) open(ctx context.Context, server netip.AddrPort) (connection, error) {
	if !server.IsValid() {
		return connection{}, errors.New("the server's address is missing")
	}
	dial := c.Dial
	if dial == nil {
		dial = dialTCP
	}
	conn, err := dial(ctx, server)
	if err != nil {
		return connection{}, networkError(ctx, err)
	}
	// Closing must discard unsent data, also if the process is killed. Otherwise the kernel
	// could deliver a release minutes later. It also frees the privileged port at once.
	if tcp, ok := conn.(interface{ SetLinger(seconds int) error }); ok {
		if err := tcp.SetLinger(0); err != nil {
			_ = conn.Close()
			return connection{}, networkError(ctx, err)
		}
	}
	return connection{conn: conn}, nil
}

func dialTCP(ctx context.Context, server netip.AddrPort) (net.Conn, error) {
	return netx.Real{}.DialReserved(ctx, server, TicketLifetime)
}

func (c connection) close() { _ = c.conn.Close() }

// call sends a COMPOUND of one operation, and returns its result or its status as an error.
// The context must have a deadline.
func (c connection) call(ctx context.Context, op uint32, args ...[]byte) (*oncrpc.Decoder, error) {
	result, err := c.procedure(ctx, compoundProcedure, slices.Concat(oncrpc.String(""), oncrpc.Words(c.client.Minor, 1, op), slices.Concat(args...)))
	if err != nil {
		return nil, err
	}
	d := oncrpc.NewDecoder(result)
	overall, _, count := status(d.Word()), d.Opaque(), d.Word()
	if overall == statusMinorMismatch || overall == statusDelay { // these may come without a result
		return nil, overall
	}
	if count != 1 || d.Word() != op || status(d.Word()) != overall || d.Err() != nil {
		return nil, fmt.Errorf("the server's reply has no result for the call (NFS status %d)", uint32(overall))
	}
	if overall != 0 {
		return nil, overall
	}
	return d, nil
}

// procedure makes one RPC call. All its errors are of type transportError.
func (c connection) procedure(ctx context.Context, number uint32, args []byte) ([]byte, error) {
	header := oncrpc.Call{XID: rand.Uint32(), Program: nfsProgram, Version: nfsVersion, Procedure: number, Root: true}
	reply, err := c.roundTrip(ctx, header.Encode(args))
	if err != nil {
		return nil, transportError{networkError(ctx, err)}
	}
	result, err := header.Result(reply)
	if err != nil {
		return nil, transportError{err}
	}
	return result, nil
}

func (c connection) roundTrip(ctx context.Context, message []byte) ([]byte, error) {
	defer context.AfterFunc(ctx, c.close)()
	// Read the clock itself: after a pause of the process, the context's timer may not have fired yet.
	if deadline, _ := ctx.Deadline(); ctx.Err() != nil || !time.Now().Before(deadline) {
		return nil, errTimeout
	}
	if err := oncrpc.WriteRecord(c.conn, message); err != nil {
		return nil, err
	}
	return oncrpc.ReadRecord(c.conn)
}

// networkError returns the cause of err without the source port, which differs from call to call.
func networkError(ctx context.Context, err error) error {
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Canceled
	case ctx.Err() != nil, os.IsTimeout(err):
		return errTimeout
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.ErrClosedPipe),
		errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return errors.New("the server closed the connection")
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return fmt.Errorf("the server cannot be reached: %w", errno)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return fmt.Errorf("the server cannot be reached: %w", op.Err)
	}
	return err
}
