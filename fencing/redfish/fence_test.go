package redfish_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/redfish"
	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
)

// fence runs a complete fence with the default policy and the driver's session timeout.
func fence(t testing.TB, d *redfish.Driver) fencing.Outcome {
	t.Helper()
	p := fencing.DefaultPolicy()
	p.Session = 15*time.Second + redfish.Goodbye
	out, err := fencing.Execute(t.Context(), fencing.NewGate().Fence(d.Address(), d), p, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// End to end, in virtual time: a proof needs two readings and means that the host is off.
// An unreliable BMC yields no proof.
func TestFenceOverTheWire(t *testing.T) {
	heal := func(after time.Duration, f func(*redfishtest.Faults)) func(*redfishtest.Service) {
		return func(b *redfishtest.Service) {
			b.SetFaults(f)
			time.AfterFunc(after, func() { b.SetFaults(func(f *redfishtest.Faults) { *f = redfishtest.Faults{} }) })
		}
	}
	always := func(f func(*redfishtest.Faults)) func(*redfishtest.Service) {
		return func(b *redfishtest.Service) { b.SetFaults(f) }
	}
	tests := []struct {
		name   string
		off    bool
		config func(*redfishtest.Config)
		driver func(*redfish.Config)
		faults func(*redfishtest.Service)
		proved bool
		sent   int // at least; none if zero
		text   string
	}{
		{name: "sound", proved: true, sent: 1},
		{name: "sound, basic", driver: func(c *redfish.Config) { c.Login = redfish.LoginBasic }, proved: true, sent: 1},
		{name: "off already", off: true, proved: true},
		{name: "off already, off refused with 409", off: true, faults: always(func(f *redfishtest.Faults) { f.RejectOff = 409 }), proved: true},
		{name: "off already, off refused with 400, status lags", faults: always(func(f *redfishtest.Faults) { f.RejectOff, f.Lag = 400, 8*time.Second }), proved: true, sent: 2},
		{name: "off already, off refused with 409, status lags", faults: always(func(f *redfishtest.Faults) { f.RejectOff, f.Lag = 409, 8*time.Second }), proved: true, sent: 2},
		{name: "status lags 8 s", faults: always(func(f *redfishtest.Faults) { f.Lag = 8 * time.Second }), proved: true, sent: 1},
		{name: "PoweringOff for 8 s", faults: always(func(f *redfishtest.Faults) { f.Transition = 8 * time.Second }), proved: true, sent: 1},
		{name: "PoweringOff for ever", faults: always(func(f *redfishtest.Faults) { f.Transition = time.Hour }), sent: 1, text: "PoweringOff"},
		{name: "status says on for ever", faults: always(func(f *redfishtest.Faults) { f.State = "On" }), sent: 4, text: "still reports on"},
		{name: "PoweringOff from the start for ever", faults: always(func(f *redfishtest.Faults) { f.State = "PoweringOff" }), sent: 4, text: "PoweringOff"},
		{name: "PoweringOff from the start for 15 s", faults: heal(15*time.Second, func(f *redfishtest.Faults) { f.State = "PoweringOff" }), proved: true, sent: 1},
		{name: "status says null for ever", faults: always(func(f *redfishtest.Faults) { f.State = "null" }), sent: 4, text: "has no PowerState"},
		{name: "first command without effect", faults: always(func(f *redfishtest.Faults) { f.Ignore = 1 }), proved: true, sent: 2},
		{name: "commands without effect", faults: always(func(f *redfishtest.Faults) { f.Ignore = 99 }), sent: 4, text: "still reports on"},
		{name: "3 s for each answer", faults: always(func(f *redfishtest.Faults) { f.Delay = 3 * time.Second }), proved: true, sent: 1},
		{name: "session table full for 20 s", faults: heal(20*time.Second, func(f *redfishtest.Faults) { f.SessionsFull = 503 }), proved: true, sent: 1},
		{name: "session table full", faults: always(func(f *redfishtest.Faults) { f.SessionsFull = 503 }), text: "busy"},
		{name: "restarts: 503 for 30 s", faults: heal(30*time.Second, func(f *redfishtest.Faults) { f.Starting, f.RetryAfter = true, "2" }), proved: true, sent: 1},
		{name: "restarts: connections cut for 30 s", faults: heal(30*time.Second, func(f *redfishtest.Faults) { f.Reset = true }), proved: true, sent: 1},
		{name: "dead for 20 s", faults: heal(20*time.Second, func(f *redfishtest.Faults) { f.Dead = true }), proved: true, sent: 1},
		{name: "dead", faults: always(func(f *redfishtest.Faults) { f.Dead = true })},
		{name: "loses its sessions for 10 s", faults: heal(10*time.Second, func(f *redfishtest.Faults) { f.Forget = true }), proved: true, sent: 1},
		{name: "wrong password", driver: func(c *redfish.Config) { c.Password = func() (string, error) { return "no", nil } }, text: "credentials"},
		{name: "wrong privilege", driver: func(c *redfish.Config) { c.Username = "viewer" }, sent: 2, text: "InsufficientPrivilege"},
		{name: "several systems", config: func(c *redfishtest.Config) { c.Others = []string{"2"} }, text: "several"},
		{name: "accepts for later", faults: always(func(f *redfishtest.Faults) { f.Async = true }), proved: true, sent: 1},
		{name: "answers to commands lost", faults: always(func(f *redfishtest.Faults) { f.LoseReply = true }), proved: true, sent: 1},
		{name: "bodies too long", faults: always(func(f *redfishtest.Faults) { f.Huge = true })},
		{name: "half a JSON for 10 s", faults: heal(10*time.Second, func(f *redfishtest.Faults) { f.Truncated = true }), proved: true, sent: 1},
		{name: "half a JSON", faults: always(func(f *redfishtest.Faults) { f.Truncated = true })},
		{name: "switch fails", config: func(c *redfishtest.Config) { c.OnPower = func(bool) error { return errors.New("stuck") } }, sent: 4},
		{name: "one session at a time, slow", config: func(c *redfishtest.Config) { c.SessionsMax = 1 }, faults: always(func(f *redfishtest.Faults) { f.Delay = time.Second }), proved: true, sent: 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, stack := pipeBMC(t, func(c *redfishtest.Config) {
					c.Off = tt.off
					if tt.config != nil {
						tt.config(c)
					}
				})
				if tt.faults != nil {
					tt.faults(b)
				}
				d := driver(t, b, func(c *redfish.Config) {
					c.Net = stack
					if tt.driver != nil {
						tt.driver(c)
					}
				})
				start := time.Now()
				out := fence(t, d)
				if out.Proved != tt.proved || out.Sent < tt.sent || tt.sent == 0 && out.Sent != 0 || !strings.Contains(out.String(), tt.text) {
					t.Errorf("%v\n%s", out, strings.Join(out.Steps, "\n"))
				}
				if out.Proved && b.On() {
					t.Error("P2: proved off, and it is on")
				}
				if gap := out.Last.Start.Sub(out.First.Finish); out.Proved && (gap < 300*time.Millisecond || out.First.GUID != guid) {
					t.Errorf("P2: proved by readings %s apart of %s", gap, out.First.GUID)
				}
				if took := time.Since(start); took > fencing.DefaultPolicy().Total+15*time.Second+redfish.Goodbye {
					t.Errorf("took %s", took)
				}
				time.Sleep(10 * time.Second) // The last logout may still be running.
				inspect(t, b)
			})
		})
	}
}

// The host powers on again during fencing. No proof may combine readings from before and
// after the "on".
func TestPowerRestoredInTheMiddle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, stack := pipeBMC(t, nil)
		d := driver(t, b, func(c *redfish.Config) { c.Net = stack })
		offs := 0
		b.SetFaults(func(f *redfishtest.Faults) {
			f.Rewrite = func(body []byte) []byte {
				if strings.Contains(string(body), `"PowerState":"Off"`) && offs < 3 {
					offs++
					b.SetPower(true) // right after the reading
				}
				return body
			}
		})
		out := fence(t, d)
		if !out.Proved || b.On() || offs != 3 || out.Sent != 4 {
			t.Errorf("%v, on %v, after %d times\n%s", out, b.On(), offs, strings.Join(out.Steps, "\n"))
		}
		inspect(t, b)
	})
}

// A reading taken before fencing is a proof only if the device is trusted. Another system
// at the same address yields no proof.
func TestWrongHost(t *testing.T) {
	b := startBMC(t, nil)
	d := driver(t, b, nil)
	trust := &fencing.Trust{}
	trust.Alive("boot", time.Now())
	trust.Read(wantPower(t, d, haven.PowerOn))
	id, ok := trust.Learned()
	if !ok || id.MatchesUUID(uuid) != haven.Yes {
		t.Fatalf("learned %q", id)
	}
	trust.Record(id)
	b.SetPower(false) // the power is cut
	trusted := func() (bool, string) {
		off := wantPower(t, d, haven.PowerOff)
		return trust.Judge(off.Start, off.GUID)
	}
	if ok, why := trusted(); !ok {
		t.Error(why)
	}
	b.SetUUID("b1234567-89ab-cdef-a123-456789abcd01")
	if ok, why := trusted(); ok {
		t.Errorf("another system: %s", why)
	}
}

// P2: only the exact values Off and On count as power states.
func TestOnlyStableStatesCount(t *testing.T) {
	words := []string{"On", "Off", "PoweringOn", "PoweringOff", "Paused", "off", "OFF", "Off ", " Off", "Of", "0", "false", "null", "Unknown", "Disabled", "StandbyOffline"}
	p := redfishtest.NewPipe()
	b, err := redfishtest.Serve(p, config(nil))
	if err != nil {
		t.Fatal(err)
	}
	defer inspect(t, b)
	d := driver(t, b, func(c *redfish.Config) { c.Net = p })
	rapid.Check(t, func(t *rapid.T) {
		state := rapid.OneOf(rapid.SampledFrom(words), rapid.StringN(1, 20, 60)).Draw(t, "state")
		on := rapid.Bool().Draw(t, "on")
		b.SetPower(on)
		b.SetFaults(func(f *redfishtest.Faults) { f.State = state })
		r, err := d.Power(context.Background())
		want := haven.PowerUnknown
		switch state {
		case "On":
			want = haven.PowerOn
		case "Off":
			want = haven.PowerOff
		}
		if r.State != want || (err == nil) != (want != haven.PowerUnknown) || r.Finish.Before(r.Start) {
			t.Errorf("%q: %v, %v; want %s", state, r, err, want)
		}
	})
}

// P2 under random faults: a proof means that the host is off, and every session whose
// token arrived in time is deleted.
func TestFenceProvesOnlyWhatIsOff(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		pick := func(name string, of ...time.Duration) time.Duration { return rapid.SampledFrom(of).Draw(rt, name) }
		f := redfishtest.Faults{
			Busy:      rapid.IntRange(0, 5).Draw(rt, "busy"),
			Delay:     pick("delay", 0, 0, time.Second, 3*time.Second, 20*time.Second),
			Lag:       pick("lag", 0, 8*time.Second, 30*time.Second),
			Ignore:    rapid.SampledFrom([]int{0, 1, 9}).Draw(rt, "ignore"),
			RejectOff: rapid.SampledFrom([]int{0, 400, 409}).Draw(rt, "reject"),
			State:     rapid.SampledFrom([]string{"", "", "", "On", "PoweringOff", "null"}).Draw(rt, "state"),
			LoseReply: rapid.Bool().Draw(rt, "lose"),
			Truncated: rapid.IntRange(0, 5).Draw(rt, "truncated") == 0,
			Forget:    rapid.IntRange(0, 5).Draw(rt, "forget") == 0,
		}
		healed := pick("healed", time.Second, 10*time.Second, time.Hour)
		synctest.Test(t, func(t *testing.T) {
			b, stack := pipeBMC(t, func(c *redfishtest.Config) { c.SessionsMax = 1 })
			b.SetFaults(func(g *redfishtest.Faults) { *g = f })
			defer time.AfterFunc(healed, func() { b.SetFaults(func(g *redfishtest.Faults) { *g = redfishtest.Faults{Lag: g.Lag} }) }).Stop()
			out := fence(t, driver(t, b, func(c *redfish.Config) { c.Net = stack }))
			if out.Proved && b.On() {
				t.Errorf("P2: proved off, and it is on: %v\n%s", out, strings.Join(out.Steps, "\n"))
			}
			time.Sleep(time.Minute)
			if f.Delay == 20*time.Second {
				b.Restart() // A login whose answer never came in time cannot be undone.
			}
			inspect(t, b)
		})
	})
}

// BenchmarkOffToProof is the time from the decision to fence to the proof, on a
// BMC that obeys at once: read, off, and two readings 300 ms apart.
func BenchmarkOffToProof(b *testing.B) {
	s := startBMC(b, nil)
	d := driver(b, s, nil)
	for b.Loop() {
		s.SetPower(true)
		if out := fence(b, d); !out.Proved {
			b.Fatal(out)
		}
	}
}

// Fencing fails at once if the BMC has another key, so that the next level is tried.
func TestFenceWithWrongPin(t *testing.T) {
	b := startBMC(t, nil)
	out := fence(t, driver(t, b, func(c *redfish.Config) { c.Pin = strings.Repeat("0", 64) }))
	if out.Proved || out.Sent != 0 || out.Sessions > 2 || !errors.Is(out.Err, redfish.ErrCertificate) {
		t.Errorf("%v\n%s", out, strings.Join(out.Steps, "\n"))
	}
}
