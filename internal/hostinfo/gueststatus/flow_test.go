package gueststatus

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestFlowsThatAreLearned(t *testing.T) {
	for _, tc := range []struct {
		name    string
		traffic event
		within  time.Duration
		gap     time.Duration
	}{
		{"a ping each second", pinged, 30 * time.Second, 10 * time.Second},
		{"a ping that begins some time after DHCP", all(atSeconds([]int{10}, pinged), after(50*time.Second, pinged)), 75 * time.Second, 10 * time.Second},
		{"a check every 30 s", every(30*time.Second, pinged), 2 * time.Minute, 35 * time.Second},
		{"a check each minute", every(time.Minute, pinged), 4 * time.Minute, 65 * time.Second},
		{"a check every 90 s", every(90*time.Second, pinged), 6 * time.Minute, 100 * time.Second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := newHost(t)
			took := h.until(func(r Report) bool { return r.Baseline != nil && r.Baseline.InUse() }, tc.traffic)
			wantBetween(t, "learning", took, 20*time.Second, tc.within)
			want := Baseline{
				MACs: []string{guestMAC}, Sends: true,
				Flows: []Flow{{Path: v4, MAC: guestMAC, Gap: tc.gap, Peers: []string{router}}},
			}
			if !h.record.Baseline.Equal(want) {
				t.Errorf("got %+v, want %+v", h.record.Baseline, want)
			}

			dropped := h.until(func(r Report) bool { return !r.Baseline.InUse() })
			wantBetween(t, "dropping it", dropped, max(30*time.Second, 3*tc.gap), max(30*time.Second, 3*tc.gap))
		})
	}
}

func TestTrafficThatIsNotUse(t *testing.T) {
	for name, traffic := range map[string]event{
		"one DHCP exchange":          atSeconds([]int{14, 16}, pinged),
		"a boot with DHCP and NTP":   atSeconds([]int{14, 16, 21, 26}, pinged),
		"NTP":                        every(256*time.Second, pinged),
		"a download of a few frames": bursts(15*time.Second, 5*time.Minute, pinged),
		"broadcasts and ARP":         all(broadcasts, every(2*time.Minute, sendsARP)),
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			h.run(24*time.Hour, traffic)
			h.wantGap(0)
			h.wantAlarms(0)
			if h.commits > 2 {
				t.Errorf("%d commits, want those for its addresses and its first frame", h.commits)
			}
		})
	}
}

func TestGapFollowsTheTraffic(t *testing.T) {
	h := busyHost(t, pinged)
	h.run(20*time.Second, after(15*time.Second, pinged))
	h.wantGap(35 * time.Second)
	h.run(4*time.Minute, pinged)
	h.wantGap(35 * time.Second)
	h.run(time.Minute, pinged)
	h.wantGap(10 * time.Second)
}

func TestPauseWithAKnownCauseIsNotAUsualOne(t *testing.T) {
	for name, cause := range map[string]event{
		"a reboot":             atSeconds([]int{5}, resets),
		"a lost uplink":        networkDown,
		"a detached interface": detached,
		"a firewall":           syslog,
	} {
		t.Run(name, func(t *testing.T) {
			h := busyHost(t, pinged)
			h.run(85*time.Second, cause)
			h.run(30*time.Second, pinged)
			h.wantGap(10 * time.Second)
		})
	}
}

func TestBaselineOutlastsALostUplink(t *testing.T) {
	h := busyHost(t, pinged)
	h.run(time.Hour, networkDown)
	h.wantGap(10 * time.Second)
	h.wantAlarms(0)
}

func TestRestartOfTheAgentChangesNoBaseline(t *testing.T) {
	for name, traffic := range map[string]event{"busy": pinged, "once a minute": every(time.Minute, pinged)} {
		t.Run(name, func(t *testing.T) {
			h := busyHost(t, traffic)
			h.restartAgent()
			h.run(20*time.Second, noRecord, noSample, noMaster)
			h.run(time.Hour, traffic)
			if h.commits != 0 {
				t.Errorf("the baseline has changed %d times, to %+v", h.commits, h.record.Baseline)
			}
		})
	}
}

func TestPeersFollowTheMainSender(t *testing.T) {
	h := busyHost(t, talks(IPv4, clientVM))
	h.run(time.Minute, pinged)
	got := h.record.Baseline.Flows[0].Peers
	if !slices.Equal(got, []string{router}) || h.commits != 1 {
		t.Errorf("the peers are %v after %d commits, want the router after one", got, h.commits)
	}
}

func TestBaselineChangesRarely(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	randomly := func(meanPause time.Duration) event {
		return when(func(time.Duration) bool { return random.Float64() < float64(SampleInterval)/float64(meanPause) }, pinged)
	}
	oneOf := func(clients int) event {
		return func(at time.Duration, in *Input) {
			talks(IPv4, fmt.Sprintf("02:00:00:00:01:%02x", random.IntN(clients)))(at, in)
		}
	}
	takeTurns := func(at time.Duration, in *Input) {
		talks(IPv4, []string{router, laptop}[at/(2*time.Minute)%2])(at, in)
	}
	for _, tc := range []struct {
		name    string
		traffic event
		perDay  int
	}{
		{"busy", pinged, 0},
		{"once a minute", every(time.Minute, pinged), 0},
		{"office hours", bursts(10*time.Hour, 24*time.Hour, pinged), 3}, // It is learned, falls silent and is dropped.,
		{"bursts with short pauses", bursts(30*time.Second, 75*time.Second, pinged), 2},
		{"a job every five minutes", bursts(30*time.Second, 5*time.Minute, pinged), 15},
		{"a hiccup every six minutes", bursts(340*time.Second, 6*time.Minute, pinged), 10},
		{"a job each hour", bursts(20*time.Minute, time.Hour, pinged), 72},
		{"random, 10 s apart", randomly(10 * time.Second), 10},
		{"random, 30 s apart", randomly(30 * time.Second), 10},
		{"random, a minute apart", randomly(time.Minute), 24},
		{"random, three minutes apart", randomly(3 * time.Minute), 12},
		{"six clients", oneOf(6), 5},
		{"a hundred clients", oneOf(100), 0},
		{"two clients that take turns", takeTurns, 5},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const whileLearning = 10
			h := newHost(t)
			for day, limit := range []int{tc.perDay + whileLearning, tc.perDay, tc.perDay} {
				h.commits = 0
				h.run(24*time.Hour, tc.traffic)
				if h.commits > limit {
					t.Errorf("%d commits on day %d, want at most %d", h.commits, day+1, limit)
				}
			}
			h.wantAlarms(0)
		})
	}
}
