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
	// giveUpAfter is how long a connection is kept that owes an answer. It is kept at all because
	// who is slow to answer is not helped by a handshake with each of a thousand hosts.
	giveUpAfter = 7 * time.Second
	// maxDials bounds the dials that are under way. There are several because a new one gets
	// through sooner than an old one that has backed off.
	maxDials = 6
)

// Line is the asking end. It is not safe for concurrent use.
type Line struct {
	dial  func(context.Context) (net.Conn, error)
	limit int

	conn   net.Conn // nil: there is none
	in     reader
	number uint32
	owed   time.Time // since when the connection has owed an answer; zero when it does not

	// Dials outlast the question that began them: a handshake may take longer than that waits.
	dials     int // of which the end was not taken yet
	newest    int // its number
	dialed    chan dialed
	dialing   context.Context //nolint:containedctx // see above; nil when there are none
	stopDials context.CancelFunc
}

type dialed struct {
	n    int
	conn net.Conn
	err  error
}

// New returns a line that connects when it is first asked. Dial must end by itself in seconds,
// and at once with its context. Answers have limit octets at most.
func New(dial func(context.Context) (net.Conn, error), limit int) *Line {
	return &Line{dial: dial, limit: limit, dialed: make(chan dialed, maxDials)}
}

// Ask returns the answer to this very question, good until the next call; answers to earlier ones
// that were given up are passed over. The question may arrive twice, or after Ask has failed.
// The errors of dial are returned wrapped.
func (l *Line) Ask(ctx context.Context, question []byte) ([]byte, error) {
	for l.conn == nil && len(l.dialed) > 0 {
		_ = l.take(<-l.dialed) // Why it failed is old news.
	}
	if l.conn != nil {
		// That it has ended meanwhile shows only now, and is no reason to fail.
		if answer, err := l.exchange(ctx, question); l.conn != nil || ctx.Err() != nil {
			return answer, err
		}
	}
	if err := l.connect(ctx); err != nil {
		return nil, fmt.Errorf("open connection: %w", err)
	}
	return l.exchange(ctx, question)
}

// Close ends the connection and all dials. The next question opens the line again.
func (l *Line) Close() {
	l.hangUp()
	l.endDials()
}

func (l *Line) hangUp() {
	if l.conn != nil {
		cut(l.conn)
	}
	l.conn, l.in, l.owed = nil, reader{}, time.Time{}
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
			if err := l.take(d); err == nil || d.n == l.newest {
				return err
			}
		}
	}
}

// take takes the end of a dial. After a good one the others are ended.
func (l *Line) take(d dialed) error {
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
			cut(d.conn)
		}
	}
}

// exchange asks once. It hangs up after any error but that the answer was not waited for,
// and after that one when the connection has been silent for too long.
func (l *Line) exchange(ctx context.Context, question []byte) ([]byte, error) {
	defer interruptBy(ctx, l.conn)()
	if l.number++; l.owed.IsZero() {
		l.owed = time.Now()
	}
	if err := write(l.conn, l.number, question); err != nil {
		l.hangUp() // A part of it may have left.
		return nil, fmt.Errorf("send question: %w", cause(ctx, err))
	}
	for {
		number, answer, err := l.in.next()
		switch {
		case err != nil:
			if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(l.owed) >= giveUpAfter {
				l.hangUp()
			}
			return nil, fmt.Errorf("wait for answer: %w", cause(ctx, err))
		case number == l.number:
			l.owed = time.Time{}
			return answer, nil
		}
		l.owed = time.Now() // It is slow, not dead.
	}
}

// interruptBy has reads and writes fail once the context has ended, until done is called.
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

// cause is the context's error where it ended what failed.
func cause(ctx context.Context, err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
