package detect

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// TestInquiries: of many new suspects few are looked at at once (P8), all in the end, and
// none is dropped while its trouble lasts (P7).
func TestInquiries(t *testing.T) {
	const hosts, few = 3*inquiriesPerSecond - 1, inquiriesPerSecond
	q, now := inquiries{Open: map[haven.HostID]bool{}}, time.Now()
	wants, waits := detector.Judgement{Suspected: true, WantPower: true}, detector.Judgement{Suspected: true}
	for n, turn := range []struct {
		all  detector.Judgement
		want int
	}{{wants, few}, {wants, few}, {wants, 2 * few}, {waits, 0}, {wants, hosts}, {detector.Judgement{}, 0}, {wants, few}} {
		got := 0
		for i := range hosts {
			if turn.all.Host = haven.HostID(fmt.Sprint(i)); q.Admit(now, &turn.all) {
				got++
			}
		}
		if got != turn.want {
			t.Errorf("turn %d: %d hosts are looked at, want %d", n, got, turn.want)
		}
		now = now.Add(time.Second / 2)
	}
}

// inquiryLog is the twin of inquiries. It keeps when each inquiry was opened, and counts.
type inquiryLog struct {
	seconds []time.Time // that began
	all     []loggedInquiry
}

type loggedInquiry struct {
	host  haven.HostID
	at    time.Time
	ended bool
}

func (l *inquiryLog) since(at time.Time) (n int) {
	for _, q := range l.all {
		if !q.at.Before(at) {
			n++
		}
	}
	return n
}

func (l *inquiryLog) admit(now time.Time, h detector.Judgement) bool {
	open := slices.IndexFunc(l.all, func(q loggedInquiry) bool { return q.host == h.Host && !q.ended })
	wants := h.WantPower || len(h.WantProbes) > 0
	if wants && !slices.ContainsFunc(l.seconds, func(s time.Time) bool { return now.Before(s.Add(time.Second)) }) {
		l.seconds = append(l.seconds, now)
	}
	switch {
	case !wants && open >= 0:
		l.all[open].ended = !h.Suspected && h.Left == haven.LeaveNone
	case wants && open < 0 && l.since(l.seconds[len(l.seconds)-1]) < inquiriesPerSecond:
		l.all = append(l.all, loggedInquiry{host: h.Host, at: now})
		return true
	}
	return wants && open >= 0
}

// TestInquiriesTwin: racks of hosts come into trouble and out of it. The bound and its twin look at the
// same ones (P7), and in no second, wherever it begins, at more than twice the bound again (P8).
func TestInquiriesTwin(t *testing.T) {
	states := []detector.Judgement{
		{Suspected: true, WantPower: true},
		{Suspected: true, WantProbes: []haven.EvidenceKind{haven.EvidenceProbeAgent}},
		{Left: haven.LeaveShutdown, WantPower: true},
		{Suspected: true},
		{Left: haven.LeaveShutdown},
		{},
	}
	const rack, racks = 25, 5
	waited := 0
	property.Check(t, func(t *rapid.T) {
		q, twin, now := inquiries{Open: map[haven.HostID]bool{}}, inquiryLog{}, time.Unix(1000, 0)
		for range rapid.IntRange(1, 12).Draw(t, "turns") {
			now = now.Add(rapid.SampledFrom([]time.Duration{1, 50, 500, 950, 1000, 3000}).Draw(t, "ms later") * time.Millisecond)
			for r, h := range rapid.SliceOfN(rapid.SampledFrom(states), racks, racks).Draw(t, "racks") {
				for i := range rack {
					h.Host = haven.HostID(fmt.Sprint(r*rack + i))
					got := q.Admit(now, &h)
					if want := twin.admit(now, h); got != want {
						t.Fatalf("host %s is looked at: %t; the twin says %t", h.Host, got, want)
					}
					if h.WantPower && !got {
						waited++
					}
				}
			}
			if n := twin.since(now.Add(-time.Second + 1)); n > 2*inquiriesPerSecond {
				t.Fatalf("%d inquiries were opened in a second", n)
			}
		}
	}, func(lacks property.Lacks) {
		if waited == 0 {
			lacks("no host had to wait: the test shows nothing about the bound")
		}
	})
}
