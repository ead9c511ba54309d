package line

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

const (
	// giveUpAfter is how long a connection is kept while an answer is overdue. It is not closed at once,
	// because new handshakes from a thousand hosts would slow an overloaded master further.
	giveUpAfter = 7 * time.Second
	// maxDials limits the concurrent dials. Several are allowed because a new dial succeeds sooner than an
	// old one whose retransmissions have backed off.
	maxDials = 6
)

// Line is the client end of a connection. It is not safe for concurrent use.
type Line struct {
	dial  func(context.Context) (net.Conn, error)
	limit int

	conn         net.Conn // nil if not connected
	in           reader
	number       uint32
	waitingSince time.Time // since when an answer is outstanding; zero if none is

	// A dial outlasts the call of Ask that began it, because a handshake may take longer than that call's deadline.
	dials     int // dials whose result has not been received yet
	newest    int // number of the latest dial
	dialed    chan dialed
	dialing   context.Context //nolint:containedctx // see above; nil when there are none
	stopDials context.CancelFunc
}

type dialed struct {
	n    int
	conn net.Conn
	err  error
}

// New returns a Line that connects on first use. dial must time out within seconds, and return at once
// when its context ends. limit is the largest answer, in bytes.
func New(dial func(context.Context) (net.Conn, error), limit int) *Line {
	return &Line{dial: dial, limit: limit, dialed: make(chan dialed, maxDials)}
}

// Ask sends a request and returns its answer, which is valid until the next call. Late answers to
// earlier requests are skipped. The server may receive the request twice, or after Ask has failed.
// Errors from dial are wrapped.
func (l *Line) Ask(ctx context.Context, question []byte) ([]byte, error) {
	for l.conn == nil && len(l.dialed) > 0 {
		_ = l.handleDialResult(<-l.dialed) // The error of an earlier dial no longer matters.
	}
	if l.conn != nil {
		// If the connection turns out to have closed meanwhile, reconnect instead of failing.
		if answer, err := l.exchange(ctx, question); l.conn != nil || ctx.Err() != nil {
			return answer, err
		}
	}
	if err := l.connect(ctx); err != nil {
		return nil, fmt.Errorf("open connection: %w", err)
	}
	return l.exchange(ctx, question)
}

// Close ends the connection and all dials. The next call of Ask connects again.
func (l *Line) Close() {
	l.hangUp()
	l.endDials()
}

func (l *Line) hangUp() {
	if l.conn != nil {
		closeRaw(l.conn)
	}
	l.conn, l.in, l.waitingSince = nil, reader{}, time.Time{}
}

// connect begins one more dial, and waits until one has succeeded or the newest has failed.
func (l *Line) connect(ctx context.Context) error {
	if l.dialing == nil {
		l.dialing, l.stopDials = context.WithCancel(context.WithoutCancel(ctx))
	}
	if own, n := l.dialing, l.newest+1; l.dials < maxDials {
		l.dials, l.newest = l.dials+1, n
		go func() { // endDials waits for it.
			conn, err := l.dial(own)
			l.dialed <- dialed{n, conn, err}
		}()
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case d := <-l.dialed:
			if err := l.handleDialResult(d); err == nil || d.n == l.newest {
				return err
			}
		}
	}
}

// handleDialResult handles the result of a dial. A success cancels the other dials.
func (l *Line) handleDialResult(d dialed) error {
	if l.dials--; d.err == nil {
		l.conn, l.in = d.conn, reader{from: d.conn, limit: l.limit}
		l.endDials()
	}
	return d.err
}

func (l *Line) endDials() {
	if l.dialing == nil {
		return
	}
	l.stopDials()
	for l.dialing = nil; l.dials > 0; l.dials-- {
		if d := <-l.dialed; d.err == nil {
			closeRaw(d.conn)
		}
	}
}

// exchange sends one request and reads its answer. It closes the connection after an error. If the
// caller only stopped waiting, it does so once the answer is overdue by giveUpAfter.
func (l *Line) exchange(ctx context.Context, question []byte) ([]byte, error) {
	defer interruptBy(ctx, l.conn)()
	if l.number++; l.waitingSince.IsZero() {
		l.waitingSince = time.Now()
	}
	if err := write(l.conn, l.number, question); err != nil {
		l.hangUp() // Part of the message may have been sent.
		return nil, fmt.Errorf("send question: %w", cause(ctx, err))
	}
	for {
		number, answer, err := l.in.next()
		switch {
		case err != nil:
			if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(l.waitingSince) >= giveUpAfter {
				l.hangUp()
			}
			return nil, fmt.Errorf("wait for answer: %w", cause(ctx, err))
		case number == l.number:
			l.waitingSince = time.Time{}
			return answer, nil
		}
		l.waitingSince = time.Now() // A late answer shows that the server is alive.
	}
}

// interruptBy makes reads and writes fail when the context ends, until done is called.
func interruptBy(ctx context.Context, conn net.Conn) (done func()) {
	set := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(set)
		_ = conn.SetDeadline(time.Now())
	})
	return func() {
		if !stop() {
			<-set
			_ = conn.SetDeadline(time.Time{})
		}
	}
}

// cause returns the context's error if the end of the context caused err, and otherwise err.
func cause(ctx context.Context, err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
