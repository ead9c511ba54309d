package power

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// P2: if a host has two power supplies, an "off" from one counts only together with a simultaneous "off" from the
// other. A single "off" for a live host does not make the device distrusted.
func TestOneSupplyIsNoProof(t *testing.T) {
	begin := time.Now()
	type reading struct {
		device string
		state  haven.PowerState
		from   time.Duration
		to     time.Duration
	}
	const ms = time.Millisecond
	for _, tt := range []struct {
		name       string
		readings   []reading
		trusted    []bool // for each reading, in order
		staysAlive bool   // the host keeps reporting afterwards
		distrusted bool
	}{
		{"one alone", []reading{{"a", haven.PowerOff, 0, 60 * ms}, {"a", haven.PowerOff, 400 * ms, 460 * ms}}, []bool{false, false}, true, false},
		{"both together", []reading{
			{"a", haven.PowerOff, 0, 60 * ms}, {"b", haven.PowerOff, 0, 3000 * ms}, {"a", haven.PowerOff, 3100 * ms, 3160 * ms}, {"b", haven.PowerOff, 3100 * ms, 6000 * ms},
		}, []bool{true, true, true, true}, false, false},
		{"sessions overlap, and the host stays alive", []reading{{"a", haven.PowerOff, 0, 60 * ms}, {"b", haven.PowerOff, 0, 3000 * ms}}, []bool{false, false}, true, true},
		{"one slow reading overlaps two", []reading{
			{"a", haven.PowerOff, 100 * ms, 150 * ms}, {"a", haven.PowerOff, 500 * ms, 550 * ms}, {"b", haven.PowerOff, 0, 4000 * ms},
		}, []bool{false, false, false}, false, false},
		{"each twice, at different times", []reading{
			{"a", haven.PowerOff, 100 * ms, 150 * ms}, {"a", haven.PowerOff, 500 * ms, 550 * ms}, {"b", haven.PowerOff, 0, 4000 * ms}, {"b", haven.PowerOff, 4400 * ms, 8000 * ms},
		}, []bool{false, false, false, false}, false, false},
		{"one after the other", []reading{{"a", haven.PowerOff, 0, 60 * ms}, {"b", haven.PowerOff, 61 * ms, 90 * ms}}, []bool{false, false}, false, false},
		{"the other one is on", []reading{{"a", haven.PowerOff, 0, 60 * ms}, {"b", haven.PowerOn, 0, 60 * ms}}, []bool{false, true}, true, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := NewReadings(map[haven.HostID][][]Device{"h": {{{Key: "a", Address: "a"}, {Key: "b", Address: "b"}}}})
			keys := []string{"a", "b"}
			at := begin.Add(-time.Minute)
			p.RecordAlive("h", keys, "boot", at)
			for _, key := range keys {
				p.Add("h", key, fencing.Reading{State: haven.PowerOn, Start: at, Finish: at.Add(50 * ms)})
			}
			for _, w := range tt.readings {
				p.Add("h", w.device, fencing.Reading{State: w.state, Start: begin.Add(w.from), Finish: begin.Add(w.to)})
			}
			got := p.AppendReadings(nil, "h", "m", begin, ledger.PowerTrust{}, func(at time.Time) time.Duration { return at.Sub(begin) })
			if len(got) != len(tt.readings) {
				t.Fatalf("%d readings, want %d", len(got), len(tt.readings))
			}
			for i, r := range got {
				if r.Trusted != tt.trusted[i] {
					t.Errorf("reading %d of %s: trusted %v (%s)", i, r.Device, r.Trusted, r.Why)
				}
			}
			if tt.staysAlive {
				for n := range 5 {
					p.RecordAlive("h", keys, "boot", begin.Add(time.Duration(3+3*n)*time.Second))
				}
			}
			if _, why := p.TrustFindings(keys); (why != "") != tt.distrusted {
				t.Errorf("distrust %q", why)
			}
		})
	}
}
