package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// fencedHost is a ledger in which Haven has just powered host a off.
type fencedHost struct {
	s  *ledger.State
	h  *ledger.Host
	in *ledger.Incident
}

func newFencedHost() fencedHost {
	f := fencedHost{s: ledger.New("test")}
	f.s.Level = ledger.MinLevel
	f.in = f.addIncident("a2", 0)
	f.h = &ledger.Host{ID: "a", Boot: "a2", Proof: f.in.Proof}
	f.s.Hosts["a"] = f.h
	return f
}

func (f fencedHost) addIncident(boot haven.BootID, ago time.Duration) *ledger.Incident {
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC).Add(-ago)
	in := &ledger.Incident{
		ID: haven.IncidentID(boot), Host: "a", Boot: boot, OpenedAt: at, Attempts: []ledger.FenceAttempt{{N: 1, EndedAt: at}},
		Proof: &haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: boot, At: at},
	}
	f.s.Incidents[in.ID] = in
	return in
}

func TestOnlyAHostThatHavenSwitchedOffIsSwitchedOn(t *testing.T) {
	provedBy := func(kind haven.ProofKind) func(fencedHost) {
		return func(f fencedHost) { f.in.Proof.Kind = kind }
	}
	foundOffAfterReboot := func(ago time.Duration) func(fencedHost) {
		return func(f fencedHost) {
			f.in.Attempts = nil
			f.addIncident("a1", ago).Proof.Kind = haven.ProofReboot
		}
	}
	for name, c := range map[string]struct {
		change func(fencedHost)
		want   bool
	}{
		"its BMC confirms the power-off":    {provedBy(haven.ProofPowerOff), true},
		"its watchdog overtakes the BMC":    {provedBy(haven.ProofWatchdog), true},
		"it is only cut off from storage":   {provedBy(haven.ProofDevice), false},
		"an operator confirms it":           {provedBy(haven.ProofOperator), false},
		"the attempt sent nothing":          {func(f fencedHost) { f.in.Attempts[0].NothingSent = true }, false},
		"its master failed before it sent":  {func(f fencedHost) { f.in.Attempts[0].Unsent = true }, false},
		"a slow power-off hit the new boot": {foundOffAfterReboot(10 * time.Second), true},
		"the new boot went off much later":  {foundOffAfterReboot(5 * time.Minute), false},
	} {
		f := newFencedHost()
		c.change(f)
		if got := PowersOn(f.s, f.in, haven.ActionReboot); got != c.want {
			t.Errorf("%s: powered on: %t, want %t", name, got, c.want)
		}
		if err := f.s.Apply(ledger.BeginOn{ID: f.in.ID}, ledger.Position{}); (err == nil) != c.want {
			t.Errorf("%s: the ledger answers the power-on with %v", name, err)
		}
	}
}

func TestWhyAFencedHostStaysOff(t *testing.T) {
	guest := func(result ledger.GuestResult, call ledger.CallState) func(fencedHost) {
		return func(f fencedHost) {
			guests := []ledger.ManagedGuest{{Result: result, Call: ledger.PlatformCall{N: 1, State: call}}}
			f.h.Platform = &ledger.Platform{Takeover: &ledger.Takeover{Incident: f.in.ID, Guests: guests}}
		}
	}
	for name, c := range map[string]struct {
		change func(fencedHost)
		want   string
	}{
		"fenced 23 hours before":      {func(f fencedHost) { f.addIncident("a1", 23*time.Hour) }, "twice within a day"},
		"fenced 25 hours before":      {func(f fencedHost) { f.addIncident("a1", 25*time.Hour) }, ""},
		"found off an hour before":    {func(f fencedHost) { f.addIncident("a1", time.Hour).Attempts = nil }, ""},
		"another host was fenced":     {func(f fencedHost) { f.addIncident("b1", time.Hour).Host = "b" }, ""},
		"its guest is recovered":      {guest(ledger.GuestRecovered, ledger.CallAccepted), ""},
		"an evacuation has failed":    {guest(ledger.GuestAbandoned, ledger.CallFailed), ""},
		"an evacuation may still run": {guest(ledger.GuestAbandoned, ledger.CallAccepted), "cloud manager"},
		"Haven cannot ask the cloud":  {func(f fencedHost) { f.h.Guests = []ledger.Guest{{VM: "g"}} }, "cloud manager"},
	} {
		f := newFencedHost()
		c.change(f)
		if got := New(Config{}).fencing.whyStaysOff(f.s, f.h, f.in); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
