package guestnet

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

var br0 = haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}

// round has one word for each of the hosts 0, 1 and so on: a carrier, or "+" and what its probe reports.
// A digit is a host that it hears, r makes the following ones replays, g is the gateway, f an earlier
// failure, l means that it only listens, and n that it has just begun. With u its carrier is unknown.
// Host 0 runs a VM.
func round(seconds int64, hosts string) Round {
	r := Round{Now: time.Unix(seconds, 0), Networks: []haven.GuestNetwork{br0}, Answers: map[haven.HostID][]Observation{}}
	r.Users = map[haven.GuestNetwork]map[haven.HostID]bool{br0: {"0": true}}
	for i, word := range strings.Fields(hosts) {
		o := Observation{Carrier: Carrier(word), Physical: word == "up" || word == "down"}
		if has := func(flags string) bool { return strings.ContainsAny(word, flags) }; has("+") {
			o.Carrier, o.Probe = CarrierUp, &Probe{Listened: !has("n"), Sent: !has("ln"), Sending: !has("l"), OwnStamp: Stamp{uint64(i), 100}, GatewayAnswers: has("g"), Failed: has("f")}
			if has("u") {
				o.Carrier = CarrierUnknown
			}
			count := uint64(99)
			for _, c := range word[1:] {
				if c == 'r' {
					count = 50
				} else if c <= '9' {
					o.Probe.Heard = append(o.Probe.Heard, Stamp{uint64(c - '0'), count})
				}
			}
		}
		r.Answers[haven.HostID(fmt.Sprint(i))] = []Observation{o}
	}
	return r
}

func TestVerdicts(t *testing.T) {
	for hosts, want := range map[string]string{
		"down up":                "down up",
		"down down up":           "down down up widespread",
		"no-uplink up":           "down up",
		"no-uplink no-uplink up": "unknown unknown up",
		"local up":               "unknown up",
		"missing missing up":     "down unknown up",
		"+ +2 +1":                "down up up",
		"+12 +2 +1":              "down up up",
		"+r12 +02 +01":           "down up up",
		"+0 +1":                  "unknown unknown",
		"+n +2 +1":               "unknown up up",
		"+l +2 +1 +l1":           "down up up up",
		"+ + +":                  "unknown unknown unknown",
		"down +":                 "down up",
		"up +":                   "up up",
		"+ +g":                   "down up",
		"+g +2 +1":               "up down down widespread",
		"+g1 +0 +3 +2":           "up up down down",
		"+nf12 +2 +1":            "down up up",
		"+lf12 +2 +1":            "up up up",
		"+u +2 +1":               "down up up",
		"+u1 +0":                 "up up",
		"+u up":                  "unknown up",
		"+f +":                   "down up",
		"+f1 +0":                 "up up",
	} {
		s := State{}.Next(round(1, hosts))
		var got []string
		for i := range strings.Fields(hosts) {
			got = append(got, s.Of(br0, haven.HostID(fmt.Sprint(i))).Label())
		}
		if s.Networks[br0].Widespread {
			got = append(got, "widespread")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", hosts, got, want)
		}
	}
}

func TestFlappingDelaysSteady(t *testing.T) {
	var s State
	for _, step := range []struct {
		at     int64
		host   string
		steady bool
	}{
		{1, "up", false},
		{61, "up", true},
		{70, "", true}, // One answer is lost.
		{80, "", false},
		{81, "down", false},
		{82, "up", false},
		{142, "up", true},
		{150, "down", false},
		{160, "up", false},
		{279, "up", false},
		{280, "up", true},
	} {
		if s = s.Next(round(step.at, step.host)); s.Of(br0, "0").Steady != step.steady {
			t.Errorf("at %d s: %+v", step.at, s.Of(br0, "0"))
		}
	}
}

func TestFewHostsSend(t *testing.T) {
	r := round(1, strings.Repeat("+n down ", 500))
	s, senders := State{}.Next(r), 0
	for host := range r.Answers {
		if s.Questions(r.Networks, host)[0].Send && s.Of(br0, host).Works == haven.Yes {
			senders++
		}
	}
	if senders != maxSenders {
		t.Errorf("%d hosts with a carrier send", senders)
	}
}

func TestUplinkRemovedOnMostHosts(t *testing.T) {
	for hosts, want := range map[string]string{
		"no-uplink no-uplink up":        "[0 1]",
		"no-uplink no-uplink no-uplink": "[0 1 2]",
		"missing missing missing":       "[0]",
		"local local local":             "[]",
	} {
		s := State{}.Next(round(1, "up up up")).Next(round(3, hosts)).Next(round(5, hosts))
		if got := fmt.Sprint(s.Networks[br0].Faulty); got != want {
			t.Errorf("%s: down on %s, want %s", hosts, got, want)
		}
	}
}
