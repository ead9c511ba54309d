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

// Of many new suspects only a few are probed at once (P8). All are probed eventually, and none is dropped while it
// is suspected (P7).
func TestInquiriesAreRateLimited(t *testing.T) {
	const hosts, limit = 3*inquiriesPerSecond - 1, inquiriesPerSecond
	q, now := inquiries{Open: map[haven.HostID]bool{}}, time.Now()
	wantsProbe, suspected := detector.HostResult{Suspected: true, WantPower: true}, detector.HostResult{Suspected: true}
	for n, round := range []struct {
		all  detector.HostResult
		want int
	}{{wantsProbe, limit}, {wantsProbe, limit}, {wantsProbe, 2 * limit}, {suspected, 0}, {wantsProbe, hosts}, {detector.HostResult{}, 0}, {wantsProbe, limit}} {
		got := 0
		for i := range hosts {
			if round.all.Host = haven.HostID(fmt.Sprint(i)); q.Admit(now, &round.all) {
				got++
			}
		}
		if got != round.want {
			t.Errorf("round %d: %d hosts are probed, want %d", n, got, round.want)
		}
		now = now.Add(time.Second / 2)
	}
}

// inquiryLog is the reference model of inquiries. It records when each inquiry was opened.
type inquiryLog struct {
	seconds []time.Time // the start of each one-second window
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

func (l *inquiryLog) admit(now time.Time, h detector.HostResult) bool {
	open := slices.IndexFunc(l.all, func(q loggedInquiry) bool { return q.host == h.Host && !q.ended })
	wantsProbe := h.WantPower || len(h.WantProbes) > 0
	if wantsProbe && !slices.ContainsFunc(l.seconds, func(s time.Time) bool { return now.Before(s.Add(time.Second)) }) {
		l.seconds = append(l.seconds, now)
	}
	switch {
	case !wantsProbe && open >= 0:
		l.all[open].ended = !h.Suspected && h.Left == haven.LeaveNone
	case wantsProbe && open < 0 && l.since(l.seconds[len(l.seconds)-1]) < inquiriesPerSecond:
		l.all = append(l.all, loggedInquiry{host: h.Host, at: now})
		return true
	}
	return wantsProbe && open >= 0
}

// Racks of hosts become suspect and recover. The limiter and the model admit the same hosts (P7), and at most
// twice the limit in any period of one second (P8).
func TestInquiriesMatchReferenceModel(t *testing.T) {
	states := []detector.HostResult{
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
		q, model, now := inquiries{Open: map[haven.HostID]bool{}}, inquiryLog{}, time.Unix(1000, 0)
		for range rapid.IntRange(1, 12).Draw(t, "rounds") {
			now = now.Add(rapid.SampledFrom([]time.Duration{1, 50, 500, 950, 1000, 3000}).Draw(t, "ms later") * time.Millisecond)
			for r, h := range rapid.SliceOfN(rapid.SampledFrom(states), racks, racks).Draw(t, "racks") {
				for i := range rack {
					h.Host = haven.HostID(fmt.Sprint(r*rack + i))
					got := q.Admit(now, &h)
					if want := model.admit(now, h); got != want {
						t.Fatalf("host %s is admitted: %t, in the model: %t", h.Host, got, want)
					}
					if h.WantPower && !got {
						waited++
					}
				}
			}
			if n := model.since(now.Add(-time.Second + 1)); n > 2*inquiriesPerSecond {
				t.Fatalf("%d inquiries were opened in a second", n)
			}
		}
	}, func(lacks property.Lacks) {
		if waited == 0 {
			lacks("no host had to wait: the test shows nothing about the bound")
		}
	})
}
