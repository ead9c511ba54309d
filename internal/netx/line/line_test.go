package line_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx/line"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

const (
	limit    = 1 << 20
	patience = time.Second
	port     = "10.0.0.2:80"
)

var here, there = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

// scene is a line to a server that repeats each question. One that begins with a duration takes so long.
type scene struct {
	net       *simnet.Net
	near, far *simnet.Machine
	server    *simnet.Process
	line      *line.Line
	handshake atomic.Int64 // how long one takes
	dials     atomic.Int32
	open      atomic.Int32 // dials that are under way
	running   sync.WaitGroup

	mu    sync.Mutex
	taken time.Time // when the server last began with a question
	ended []error
}

func newScene(seed uint64, link simnet.Link) *scene {
	s := &scene{net: simnet.New(seed, link)}
	s.near, s.far = s.net.Add(here), s.net.Add(there)
	s.near.PowerOn()
	s.boot()
	s.line = s.newLine()
	return s
}

func (s *scene) newLine() *line.Line {
	p := s.near.Process()
	return line.New(func(ctx context.Context) (net.Conn, error) {
		s.dials.Add(1)
		s.open.Add(1)
		defer s.open.Add(-1)
		takes := time.Duration(s.handshake.Load())
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second+takes)
		defer cancel()
		select {
		case <-time.After(takes):
		case <-ctx.Done():
		}
		return p.DialContext(ctx, "tcp", port)
	}, limit)
}

func (s *scene) boot() {
	s.far.PowerOn()
	s.server = s.far.Process()
	l, err := s.server.Listen("tcp", port)
	if err != nil {
		panic(err)
	}
	server := &line.Server{
		Limit: limit, Answer: s.repeat,
		Accept: func() (net.Conn, haven.HostID, error) {
			conn, err := l.Accept()
			return conn, "a", err
		},
		Ended: func(_ line.Peer, why error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.ended = append(s.ended, why)
		},
	}
	s.running.Go(func() { _ = server.Run(context.Background()) })
}

func (s *scene) repeat(_ context.Context, _ line.Peer, question []byte) []byte {
	s.mu.Lock()
	s.taken = time.Now()
	s.mu.Unlock()
	word, _, _ := strings.Cut(string(question), " ")
	switch takes, err := time.ParseDuration(word); {
	case err == nil:
		time.Sleep(takes)
	case word == "panic":
		panic("asked for")
	case word == "much":
		return make([]byte, limit+1)
	}
	return question
}

var errWrong = errors.New("the answer to another question")

func ask(l *line.Line, question string) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	begun := time.Now()
	answer, err := l.Ask(ctx, []byte(question))
	if time.Since(begun) > patience {
		panic("a question outlasts its context")
	}
	if err == nil && !bytes.Equal(answer, []byte(question)) {
		return fmt.Errorf("%.20q: %w", answer, errWrong)
	}
	return err
}

// endedBy counts the lines that the server ended for this reason.
func (s *scene) endedBy(why error) int {
	time.Sleep(patience)
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(s.ended), func(err error) bool { return !errors.Is(err, why) }))
}

// close ends all; the bubble finds what is left.
func (s *scene) close() {
	s.line.Close()
	s.far.PowerOff()
	s.running.Wait()
	s.net.Close()
}

func play(t *testing.T, f func(t *testing.T, s *scene)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(1, simnet.Link{Latency: time.Millisecond})
		defer s.close()
		f(t, s)
	})
}

func want(t *testing.T, l *line.Line, question string, want error) {
	t.Helper()
	if err := ask(l, question); !errors.Is(err, want) {
		t.Fatalf("%.20q: %v, want %v", question, err, want)
	}
}

// P2: a watchdog's life counts from the sending of the report that was answered, so a late
// answer must never pass for a newer one's. P7: whatever happened, the line comes back.
func TestAnswerIsToItsQuestion(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		steps := rapid.SliceOfN(rapid.SampledFrom([]string{
			"0s", "0s", "0s", "700ms", "1.2s", "3s", "long", "cut there", "cut back", "heal", "freeze", "thaw", "kill", "power", "close", "wait",
		}), 1, 40).Draw(rt, "steps")
		seed, loss := rapid.Uint64().Draw(rt, "seed"), rapid.SampledFrom([]float64{0, 0.2}).Draw(rt, "loss")
		rapid.SyncTest(rt, func(rt *rapid.T) {
			s := newScene(seed, simnet.Link{Latency: time.Millisecond, Jitter: 5 * time.Millisecond, Loss: loss})
			defer s.close()
			for n, step := range steps {
				s.do(step)
				question := fmt.Sprint(step, " ", n)
				if step == "long" {
					question += strings.Repeat("x", 200<<10)
				}
				if err := ask(s.line, question); errors.Is(err, errWrong) {
					rt.Fatalf("step %d: %v", n, err)
				}
			}
			clean := &simnet.Link{Latency: time.Millisecond}
			s.net.Set(here, there, clean)
			s.net.Set(there, here, clean)
			s.do("thaw")
			for n, end := 0, time.Now().Add(15*time.Second); ; n++ {
				err := ask(s.line, fmt.Sprint("healed ", n))
				if err == nil {
					return
				}
				if errors.Is(err, errWrong) || time.Now().After(end) {
					rt.Fatalf("healed: %v", err)
				}
				time.Sleep(patience / 10)
			}
		})
	})
}

func (s *scene) do(step string) {
	switch step {
	case "cut there":
		s.net.Cut(here, there, true)
	case "cut back":
		s.net.Cut(there, here, true)
	case "heal":
		s.net.Heal()
	case "freeze", "thaw":
		s.far.Freeze(step == "freeze")
	case "kill":
		s.server.Kill()
		s.boot()
	case "power":
		s.far.PowerOff()
		s.boot()
	case "close":
		s.line.Close()
	case "wait":
		time.Sleep(time.Minute)
	}
}

// P8: who is slow is not given handshakes on top.
func TestSlowAnswersKeepTheConnection(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		for range 20 {
			want(t, s.line, "1.1s", context.DeadlineExceeded)
		}
		time.Sleep(3 * time.Second)
		want(t, s.line, "now", nil)
		if n := s.dials.Load(); n != 1 {
			t.Errorf("%d dials", n)
		}
	})
}

// P7: a report that is taken is a sign of life, so none may be taken long after its host has died.
func TestOvertakenQuestionsAreDropped(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		for range 60 {
			want(t, s.line, "2s", context.DeadlineExceeded)
		}
		s.near.PowerOff()
		died := time.Now()
		time.Sleep(5 * time.Minute)
		s.mu.Lock()
		defer s.mu.Unlock()
		if after := s.taken.Sub(died); after > 2*time.Second {
			t.Errorf("a question was taken %s after the end", after)
		}
	})
}

// P7: the system would try the old connection for minutes, ever more seldom.
func TestSilentConnectionIsGivenUp(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		want(t, s.line, "first", nil)
		s.do("cut there")
		for range 14 {
			want(t, s.line, "lost", context.DeadlineExceeded)
		}
		s.do("heal")
		want(t, s.line, "healed", nil)
	})
}

// An answer that came late, while nothing was asked, shows a sound connection.
func TestUnreadAnswerKeepsTheConnection(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		want(t, s.line, "1.1s", context.DeadlineExceeded)
		time.Sleep(10 * time.Second)
		want(t, s.line, "now", nil)
		if n := s.dials.Load(); n != 1 {
			t.Errorf("%d dials", n)
		}
	})
}

// P4: a report that is lost is half a suspicion.
func TestEndedConnectionCostsNoQuestion(t *testing.T) {
	for _, step := range []string{"kill", "power", "wait"} {
		play(t, func(t *testing.T, s *scene) {
			want(t, s.line, "first", nil)
			s.do(step)
			want(t, s.line, "after "+step, nil)
		})
	}
}

func TestRefusalIsToldAtOnce(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		s.handshake.Store(int64(time.Minute))
		want(t, s.line, "its dial hangs", context.DeadlineExceeded)
		s.handshake.Store(0)
		s.server.Kill()
		want(t, s.line, "anybody", syscall.ECONNREFUSED)
	})
}

// P7, P8: a master that shakes hands with a thousand hosts takes longer than a question waits.
func TestSlowHandshake(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		s.handshake.Store(int64(9500 * time.Millisecond))
		for range 9 {
			want(t, s.line, "early", context.DeadlineExceeded)
		}
		if n := s.open.Load(); n > 6 {
			t.Errorf("%d dials at once", n)
		}
		want(t, s.line, "in time", nil)
		if n := s.open.Load(); n != 0 {
			t.Errorf("%d dials go on", n)
		}
	})
}

// P8.
func TestServerBounds(t *testing.T) {
	play(t, func(t *testing.T, s *scene) {
		want(t, s.line, strings.Repeat("x", limit), nil)
		want(t, s.line, "much", line.ErrTooLong)
		for question, why := range map[string]error{strings.Repeat("x", limit+1): line.ErrTooLong, "panic": line.ErrPanicked} {
			if err := ask(s.line, question); err == nil || s.endedBy(why) == 0 {
				t.Errorf("%v, and no line ended by %v", err, why)
			}
			want(t, s.line, "again", nil)
		}
		second := s.newLine()
		defer second.Close()
		if want(t, second, "second", nil); s.endedBy(net.ErrClosed) != 1 {
			t.Error("a host keeps two lines")
		}
		if time.Sleep(30 * time.Second); s.endedBy(os.ErrDeadlineExceeded) != 1 {
			t.Error("a line is kept on which nothing is asked")
		}
	})
}
