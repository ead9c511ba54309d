package isolation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// stepInput is the input of one call to Step.
type stepInput struct {
	at time.Time
	in Input
}

// referenceState is the reference model. It derives the state from the whole history each time.
func referenceState(history []stepInput, window time.Duration) State {
	last := history[len(history)-1]
	now, in := last.at, last.in
	seen := func(i Input) bool { return i.DirectContact || i.Majority == haven.Yes }
	if seen(in) || in.GossipContact {
		return Connected
	}
	contactLost := now
	begin := len(history) - 1
	for begin >= 0 && !seen(history[begin].in) {
		contactLost = history[begin].at
		begin--
	}
	if in.WhyCannotPing != "" || len(in.Addresses) == 0 {
		if now.Sub(contactLost) < window {
			return Undetermined
		}
		return Isolated
	}
	allSilent, someUnpingable := true, false
	for _, addr := range in.Addresses {
		var pings []Ping
		for i := begin + 1; i < len(history); i++ {
			// An address that was taken off the list is pinged afresh.
			if !slices.Contains(history[i].in.Addresses, addr) {
				pings = nil
				continue
			}
			for _, p := range history[i].in.Pings {
				if p.Address == addr && !p.Started.Before(contactLost) {
					pings = append(pings, p)
				}
			}
		}
		if len(pings) == 0 || now.Sub(pings[len(pings)-1].Ended) >= window {
			allSilent = false
			continue
		}
		silent := time.Time{}
		for i, p := range pings {
			if p.Result == haven.Yes && now.Sub(p.Ended) < window {
				return Partitioned
			}
			if i == 0 {
				silent = p.Started
			}
			if p.Result == haven.Unknown {
				silent = p.Ended
			}
		}
		if pings[len(pings)-1].Result == haven.Unknown {
			someUnpingable = true
		} else if now.Sub(silent) < window {
			allSilent = false
		}
	}
	if someUnpingable || allSilent || now.Sub(contactLost) >= 2*window {
		return Isolated
	}
	return Undetermined
}

// P4, P5: for any sequence of events, the machine agrees with the model. A host is never isolated while it reaches
// another host, or if an isolation address answered within the window.
func TestMachineMatchesReferenceModel(t *testing.T) {
	seen := map[State]int{}
	property.Check(t, func(t *rapid.T) {
		var m Machine
		now := time.Unix(1e9, 0)
		var history []stepInput
		addresses := []string{"gw-1", "gw-2"}
		pingResult := rapid.SampledFrom([]haven.Tri{haven.Yes, haven.No, haven.No, haven.Unknown})
		var out Output
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.IntRange(0, 4).Draw(t, "half seconds")) * 500 * time.Millisecond)
			if rapid.IntRange(0, 19).Draw(t, "other addresses") == 0 {
				addresses = rapid.SampledFrom([][]string{nil, {"gw-1"}, {"gw-2"}, {"gw-1", "gw-2"}}).Draw(t, "addresses")
			}
			in := Input{
				Addresses: addresses, Majority: rapid.SampledFrom([]haven.Tri{haven.No, haven.No, haven.No, haven.No, haven.Yes}).Draw(t, "majority"),
				GossipContact: rapid.IntRange(0, 9).Draw(t, "gossip") == 0, DirectContact: rapid.IntRange(0, 9).Draw(t, "direct") == 0,
			}
			if rapid.IntRange(0, 29).Draw(t, "unusable") == 0 {
				in.WhyCannotPing = "no permission"
			}
			for _, addr := range []string{"gw-1", "gw-2"} {
				if rapid.Bool().Draw(t, "ping ended") {
					started := now.Add(-time.Duration(rapid.IntRange(0, 2).Draw(t, "ping took")) * 500 * time.Millisecond)
					in.Pings = append(in.Pings, Ping{Address: addr, Started: started, Ended: now, Result: pingResult.Draw(t, "result")})
				}
			}
			history = append(history, stepInput{now, in})
			before := out
			out = m.Step(now, in)
			if want := referenceState(history, DefaultWindow); out.State != want {
				t.Fatalf("%s (%s), the model says %s", out.State, out.Why, want)
			}
			if (out.State == before.State) != out.Since.Equal(before.Since) && !before.Since.Equal(now) {
				t.Fatalf("%s since %s, before %s since %s", out.State, out.Since, before.State, before.Since)
			}
			if out.State == Isolated && (in.DirectContact || in.GossipContact || in.Majority == haven.Yes) {
				t.Fatal("isolated although it reaches another host")
			}
			if out.Why == "" || out.ShouldPing && (in.DirectContact || len(in.Addresses) == 0) {
				t.Fatalf("%+v", out)
			}
			seen[out.State]++
		}
	}, func(lacks property.Lacks) {
		for _, s := range []State{Connected, Undetermined, Partitioned, Isolated} {
			if seen[s] == 0 {
				lacks("the state %s never occurred", s)
			}
		}
	})
}

func TestHostIsIsolatedOnlyIfNothingAnswers(t *testing.T) {
	start := time.Unix(1e9, 0)
	cutOff := Input{Majority: haven.No, Addresses: []string{"gw"}}
	// Steps are one second apart. A step can bring the result of a ping that began a second before.
	type step struct {
		result haven.Tri
		ping   bool
		change func(*Input)
		want   State
	}
	no, yes, unknown := step{result: haven.No, ping: true}, step{result: haven.Yes, ping: true}, step{result: haven.Unknown, ping: true}
	want := func(s step, w State) step { s.want = w; return s }
	with := func(s step, f func(*Input)) step { s.change = f; return s }
	noPing := step{}
	// stepsWith returns one step without a ping for each wanted state.
	stepsWith := func(f func(*Input), states ...State) (steps []step) {
		for _, w := range states {
			steps = append(steps, want(with(noPing, f), w))
		}
		return steps
	}
	tests := []struct {
		name  string
		steps []step
		why   string
	}{
		{"another host reports", []step{want(with(no, func(i *Input) { i.DirectContact = true }), Connected)}, "some hosts"},
		{"gossip still has others", []step{want(with(no, func(i *Input) { i.GossipContact = true }), Connected)}, "gossip"},
		{"the last of three, two confirmed off", []step{want(with(noPing, func(i *Input) { i.Majority = haven.Yes }), Connected)}, "majority"},
		{"isolated after the window", []step{want(noPing, Undetermined), want(no, Undetermined), want(no, Undetermined), want(no, Isolated)}, "no isolation address answered for 3 s: gw"},
		{"the gateway answers", []step{want(noPing, Undetermined), want(yes, Partitioned)}, "gw answers"},
		{"its last answer counts for the window", []step{want(noPing, Undetermined), want(yes, Partitioned), want(no, Partitioned), want(no, Partitioned), want(no, Isolated)}, ""},
		{"pings that began before contact was lost do not count", []step{want(with(no, func(i *Input) { i.DirectContact = true }), Connected), want(yes, Undetermined)}, ""},
		{"pings during gossip's delay count", []step{
			want(with(noPing, func(i *Input) { i.GossipContact = true }), Connected), want(with(no, func(i *Input) { i.GossipContact = true }), Connected),
			want(with(no, func(i *Input) { i.GossipContact = true }), Connected), want(no, Isolated),
		}, ""},
		{"no permission: isolated without pings", stepsWith(func(i *Input) { i.WhyCannotPing = "no permission" }, Undetermined, Undetermined, Undetermined, Isolated), "no permission"},
		{"no gateway: isolated without pings", stepsWith(func(i *Input) { i.Addresses = nil }, Undetermined, Undetermined, Undetermined, Isolated), "no isolation address is configured"},
		{"an address that cannot be pinged: isolated at once", []step{want(noPing, Undetermined), want(unknown, Isolated)}, "cannot be pinged: gw"},
		{"pings that never end", []step{want(noPing, Undetermined), want(noPing, Undetermined), want(noPing, Undetermined), want(noPing, Undetermined), want(noPing, Undetermined), want(noPing, Undetermined), want(noPing, Isolated)}, "hangs"},
		{"another address answers", []step{
			want(with(noPing, func(i *Input) { i.Addresses = []string{"gw", "gw-2"} }), Undetermined),
			want(with(no, func(i *Input) {
				i.Addresses = []string{"gw", "gw-2"}
				i.Pings = append(i.Pings, Ping{Address: "gw-2", Started: i.Pings[0].Started, Ended: i.Pings[0].Ended, Result: haven.Yes})
			}), Partitioned),
		}, "gw-2 answers"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var m Machine
			var out Output
			for i, s := range tt.steps {
				now := start.Add(time.Duration(i) * time.Second)
				in := cutOff
				if s.ping {
					in.Pings = []Ping{{Address: "gw", Started: now.Add(-time.Second), Ended: now, Result: s.result}}
				}
				if s.change != nil {
					s.change(&in)
				}
				if out = m.Step(now, in); out.State != s.want {
					t.Fatalf("step %d: %s (%s), want %s", i, out.State, out.Why, s.want)
				}
			}
			if !strings.Contains(out.Why, tt.why) {
				t.Errorf("why: %q, want %q", out.Why, tt.why)
			}
		})
	}
}
