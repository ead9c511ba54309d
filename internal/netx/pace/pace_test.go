package pace

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// link has a queue without a limit, and sends rate bytes a second.
type link struct {
	rate float64
	rtt  time.Duration

	mu      sync.Mutex
	idle    time.Time
	longest time.Duration // delay in the queue
}

type packet struct {
	size  int
	acked time.Time
}

// flow is one connection over a link.
type flow struct {
	net.Conn
	*link
	packets []packet
	queued  int
}

func (f *flow) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delay := max(0, time.Until(f.idle)) + time.Duration(float64(len(p))/f.rate*float64(time.Second))
	f.idle, f.longest = time.Now().Add(delay), max(f.longest, delay)
	f.packets = append(f.packets, packet{len(p), f.idle.Add(f.rtt)})
	f.queued += len(p)
	return len(p), nil
}

func (f *flow) unacknowledged() (int, error) {
	for len(f.packets) > 0 && !f.packets[0].acked.After(time.Now()) {
		f.queued, f.packets = f.queued-f.packets[0].size, f.packets[1:]
	}
	return f.queued, nil
}

func (*flow) Close() error { return nil }

// send sends total bytes over several flows, and returns the virtual time until the link is idle.
func (l *link) send(t *testing.T, flows, total int, limit *Limit) time.Duration {
	began := time.Now()
	var all sync.WaitGroup
	for range flows {
		f := &flow{link: l}
		c, piece := newConn(f, f, limit), make([]byte, 64<<10)
		all.Go(func() {
			for range total / flows / len(piece) {
				if n, err := c.Write(piece); n != len(piece) || err != nil {
					t.Errorf("wrote %d bytes: %v", n, err)
				}
			}
		})
	}
	all.Wait()
	return l.idle.Sub(began)
}

func unlimited() *Limit { return NewLimit(func() int64 { return 0 }) }

func TestLinkIsBusyAndItsQueueShort(t *testing.T) {
	for _, mbit := range []int{10, 100, 10000} {
		for _, flows := range []int{1, 2} {
			for _, rtt := range []time.Duration{200 * time.Microsecond, 10 * time.Millisecond} {
				t.Run(fmt.Sprintf("%d Mbit, %d flows, %s", mbit, flows, rtt), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						l := &link{rate: float64(mbit) * 1e6 / 8, rtt: rtt}
						took := l.send(t, flows, int(10*l.rate), unlimited())
						if took > 11*time.Second || l.longest > 200*time.Millisecond {
							t.Errorf("10 s of data took %s, and delayed other packets by %s", took, l.longest)
						}
					})
				})
			}
		}
	}
}

func TestLimitIsSharedAndFollowsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rate atomic.Int64
		rate.Store(1 << 20)
		time.AfterFunc(4*time.Second, func() { rate.Store(8 << 20) })
		took := (&link{rate: 1e9}).send(t, 2, 20<<20, NewLimit(rate.Load))
		if (took - 6*time.Second).Abs() > 100*time.Millisecond {
			t.Errorf("4 MiB at 1 MiB/s and 16 MiB at 8 MiB/s took %s", took)
		}
	})
}

func TestCloseEndsAWaitingWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &flow{link: &link{rate: 1}}
		c := newConn(f, f, unlimited())
		time.AfterFunc(maxWait/2, func() { _ = c.Close() })
		if n, err := c.Write(make([]byte, 1<<20)); n != minWindow || !errors.Is(err, net.ErrClosed) {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	})
}

func TestSocketIsFoundBelowTLS(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	queue := queueOf(tls.Client(c, &tls.Config{}))
	if queue == nil {
		t.Fatal("no socket found")
	}
	if n, err := queue.unacknowledged(); n != 0 || err != nil {
		t.Errorf("an unused socket has %d bytes queued: %v", n, err)
	}
}
