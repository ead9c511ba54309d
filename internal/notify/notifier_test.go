package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// sender is a target in memory.
type sender struct {
	mu   sync.Mutex
	got  []Message
	fail func() error // nil: it takes everything
}

func (s *sender) Send(ctx context.Context, m Message) error {
	s.mu.Lock()
	fail := s.fail
	s.mu.Unlock()
	if fail != nil {
		if err := fail(); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got = append(s.got, m)
	return ctx.Err()
}

func (s *sender) set(fail func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fail = fail
}

func (s *sender) ids() (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.got {
		ids = append(ids, m.ID)
	}
	return ids
}

// hung is a Sender that blocks until its context ends.
type hung struct{}

func (hung) Send(ctx context.Context, _ Message) error { <-ctx.Done(); return ctx.Err() }

type meter struct {
	mu           sync.Mutex
	sent, failed map[string]int
	waiting      map[string]int
	dropped      map[string]uint64
}

func newMeter() *meter {
	return &meter{sent: map[string]int{}, failed: map[string]int{}, waiting: map[string]int{}, dropped: map[string]uint64{}}
}

func (m *meter) Sent(t string)   { m.mu.Lock(); defer m.mu.Unlock(); m.sent[t]++ }
func (m *meter) Failed(t string) { m.mu.Lock(); defer m.mu.Unlock(); m.failed[t]++ }
func (m *meter) Queued(t string, waiting int, dropped uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiting[t], m.dropped[t] = waiting, dropped
}

func running(t *testing.T, cfg Config) *Notifier {
	cfg.Cluster, cfg.Self, cfg.Log = "prod-a", "kvm-01", slog.New(slog.DiscardHandler)
	if cfg.Limits == (Limits{}) {
		cfg.Limits = DefaultLimits()
	}
	n := New(cfg)
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	all.Go(func() { n.Run(ctx) })
	t.Cleanup(func() { stop(); all.Wait() })
	return n
}

// P8: a hung target delays neither the other targets nor the caller of Notify.
func TestHungTargetDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// A target that kept pace with the flood would get its first events one by one, and no summary.
		flooded := make(chan struct{})
		good, m := &sender{fail: func() error { <-flooded; return nil }}, newMeter()
		n := running(t, Config{Meter: m, Targets: []Target{{Name: "dead", Sender: hung{}}, {Name: "good", Sender: good}}})
		begun := time.Now()
		for i := range 1000 {
			n.Notify(Event{Kind: "vm-started", Incident: "i1", Text: fmt.Sprint(i), ID: fmt.Sprint("vm/", i)})
		}
		n.Notify(Event{Kind: "fence-blocked", Host: "kvm-03", Incident: "i1", Text: "no answer"})
		if took := time.Since(begun); took != 0 {
			t.Errorf("it took %s to tell", took)
		}
		close(flooded)
		synctest.Wait()
		if got := good.ids(); len(got) != DefaultLimits().PerMinute || !strings.HasPrefix(got[len(got)-1], "summary/kvm-01/") {
			t.Errorf("got %v", got)
		}
		synctest.Sleep(yieldAfter + sendTimeout + time.Second)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.failed["dead"] == 0 || m.sent["good"] == 0 || m.waiting["dead"] == 0 || m.dropped["dead"] == 0 {
			t.Errorf("%+v", m)
		}
	})
}

// A server that is down for ten minutes gets everything afterwards, the most
// severe first, and is not hammered meanwhile.
func TestEventsAreDeliveredAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, tries := &sender{}, 0
		s.fail = func() error { tries++; return errors.New("connection refused") }
		n := running(t, Config{Targets: []Target{{Name: "mail", Sender: s}}})
		n.Notify(Event{Kind: "vm-ordered", VM: "v1", Incident: "i1"})
		time.Sleep(time.Minute)
		n.Notify(Event{Kind: "host-proved-dead", Host: "kvm-03", Incident: "i1"})
		synctest.Sleep(9 * time.Minute)
		if tries < 10 || tries > 18 { // One a minute, but each event begins with shorter pauses.
			t.Errorf("%d tries in ten minutes", tries)
		}
		s.set(nil)
		synctest.Sleep(time.Minute)
		if got := s.ids(); len(got) != 2 || got[0] != "host-proved-dead/i1/kvm-03" {
			t.Errorf("got %v", got)
		}
	})
}

func TestNotifyFiltersBySeverityAndFillsDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, urgent := &sender{}, &sender{}
		n := running(t, Config{Targets: []Target{{Name: "all", Sender: all}, {Name: "urgent", MinSeverity: Critical, Sender: urgent}}})
		n.Notify(Event{Kind: "vm-started", Host: "kvm-02", VM: "v1"})
		n.Notify(Event{Kind: "fence-blocked", Host: "kvm-03", Incident: "i1", Text: "a\r\nBcc: x\x00"})
		synctest.Wait()
		if len(all.ids()) != 2 || len(urgent.ids()) != 1 {
			t.Fatalf("all %v, urgent %v", all.ids(), urgent.ids())
		}
		e := urgent.got[0].Event
		if e.Cluster != "prod-a" || e.By != "kvm-01" || !e.Time.Equal(time.Now()) || e.Text != "a  Bcc: x " ||
			e.Do != `Make sure that kvm-03 is off, then run: haven fence confirm kvm-03` ||
			e.Title != "Fencing of kvm-03 failed" {
			t.Errorf("%+v", e)
		}
	})
}

func TestTestNotificationReportsEachTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		good := &sender{}
		n := running(t, Config{Targets: []Target{{Name: "mail", Type: "email", Sender: good}, {Name: "dead", Type: "webhook", Sender: hung{}}}})
		out, err := n.Test(t.Context(), "", "maria")
		if err != nil || len(out) != 2 || out[0].Error != "" || out[1].Error == "" || out[1].Took != testTimeout {
			t.Errorf("%+v, %v", out, err)
		}
		if len(good.got) != 1 || good.got[0].Kind != KindTest || !strings.Contains(good.got[0].Text, "maria") {
			t.Errorf("%+v", good.got)
		}
		if _, err := n.Test(t.Context(), "mial", "maria"); !errors.Is(err, ErrNoTarget) || !strings.HasSuffix(err.Error(), `; did you mean "mail"?`) {
			t.Errorf("a mistyped target: %v", err)
		}
		if _, err := n.Test(t.Context(), "nms", "maria"); !errors.Is(err, ErrNoTarget) || !strings.Contains(err.Error(), "mail, dead") {
			t.Errorf("%v", err)
		}
	})
}

// Every kind has a unique name, a class of the MIB and a severity. Critical kinds have advice, and all
// placeholders are expanded.
func TestKinds(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range catalogue() {
		if seen[k.Name] || k.Severity < Info || k.Severity > Critical {
			t.Errorf("%+v", k)
		}
		seen[k.Name] = true
		found := false
		for _, c := range Classes() {
			found = found || c == k.Class
		}
		if !found {
			t.Errorf("%s: class %s", k.Name, k.Class)
		}
		if k.Severity == Critical && k.Advice == "" {
			t.Errorf("%s is critical, and nothing says what to do", k.Name)
		}
		for _, e := range []Event{{}, {Host: "kvm-03", Incident: "i1", VM: "v1"}} {
			if do := k.Advise(e); strings.ContainsAny(do, "{}") || strings.Contains(do, "explain  ") || strings.HasSuffix(do, "explain ") {
				t.Errorf("%s: %q", k.Name, do)
			}
		}
	}
}

func TestClean(t *testing.T) {
	for _, tt := range []struct{ name, in, want string }{
		{"plain", "kvm-03 is off", "kvm-03 is off"},
		{"line breaks", "a\r\nb\u2028c", "a  b c"},
		{"controls", "\x1b[31mred\x7f", " [31mred "},
		{"not UTF-8", "a\xffb", "a?b"},
		{"long", strings.Repeat("ä", 20), "ä" + strings.Repeat("ä", 7) + "…"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := clean(tt.in, 20); got != tt.want || len(got) > 20 {
				t.Errorf("%q, want %q", got, tt.want)
			}
		})
	}
}

type contextSender func(context.Context, Message) error

func (f contextSender) Send(ctx context.Context, m Message) error { return f(ctx, m) }

func TestCriticalMessageInterruptsASlowDelivery(t *testing.T) {
	for _, tt := range []struct {
		takes time.Duration // the delivery of the lesser message
		want  string
	}{
		{time.Second, "[lesser at 1s critical at 1s]"},
		{30 * time.Second, "[critical at 2s lesser at 32s]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun, delivered, counts := time.Now(), make(chan string, 2), newMeter()
			slow := contextSender(func(ctx context.Context, m Message) error {
				if m.Severity != Critical {
					select {
					case <-time.After(tt.takes):
					case <-ctx.Done():
						return ctx.Err()
					}
				}
				delivered <- fmt.Sprint(m.ID, " at ", time.Since(begun))
				return nil
			})
			n := running(t, Config{Meter: counts, Targets: []Target{{Name: "mail", Sender: slow}}})
			n.Notify(Event{Kind: "held", ID: "lesser"})
			synctest.Wait()
			n.Notify(Event{Kind: "fence-blocked", ID: "critical"})
			if got := fmt.Sprint([]string{<-delivered, <-delivered}); got != tt.want {
				t.Errorf("got %s, want %s", got, tt.want)
			}
			if synctest.Wait(); counts.failed["mail"] != 0 {
				t.Error("the interruption counts as a failure of the target")
			}
		})
	}
}
