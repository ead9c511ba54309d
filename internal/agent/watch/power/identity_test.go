package power

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// A BMC is recorded as doubted if its GUID differs from its host's UUID, or equals that of another host's BMC. A
// new master keeps the doubts until it has read the BMCs. A GUID that an operator accepted is not doubted again.
func TestWrongBMCIsDoubted(t *testing.T) {
	const uuidA, uuidB = "a1234567-89ab-cdef-a123-456789abcd01", "b1234567-89ab-cdef-a123-456789abcd02"
	const guidA, guidB = "a123456789abcdefa123456789abcd01", "02cdab89674523a1efcdab89674523b1"
	fences := map[haven.HostID][][]Device{"a": {{{Name: "bmc", Key: "ka", Address: "ka"}}}, "b": {{{Name: "bmc", Key: "kb", Address: "kb"}}}}
	master := func() *Devices {
		a, _ := newDevices(fences)
		return a
	}
	read := func(a *Devices, host haven.HostID, key, guid string) {
		a.Readings.Add(host, key, fencing.Reading{State: haven.PowerOn, GUID: fencing.GUID(guid), Start: time.Now(), Finish: time.Now()})
	}
	s := ledger.New("c")
	learn := func(a *Devices) string {
		t.Helper()
		for _, c := range a.DoubtCommands(s, a.IdentityDoubts(s)) {
			if err := s.Apply(c, ledger.Position{}); err != nil {
				t.Fatal(err)
			}
		}
		if more := a.DoubtCommands(s, a.IdentityDoubts(s)); len(more) > 0 {
			t.Fatalf("commands remain after all were applied: %+v", more)
		}
		return s.Hosts["a"].Power.WhyBlocked() + " | " + s.Hosts["b"].Power.WhyBlocked()
	}
	register := func(host haven.HostID, uuid string) {
		if err := s.Apply(ledger.RegisterHost{Host: host, Boot: haven.BootID(host) + "1", State: "s", Incarnation: 1, UUID: uuid}, ledger.Position{}); err != nil {
			t.Fatal(err)
		}
	}
	want := func(got string, parts ...string) {
		t.Helper()
		if len(parts) == 0 && got != " | " {
			t.Errorf("doubts: %s", got)
		}
		for _, part := range parts {
			if !strings.Contains(got, part) {
				t.Errorf("doubts: %s, want %q", got, part)
			}
		}
	}
	register("a", "")
	register("b", "")
	m1 := master()
	want(learn(m1)) // nothing was read, nothing is known
	read(m1, "a", "ka", guidB)
	want(learn(m1)) // a's UUID is unknown
	read(m1, "b", "kb", guidB)
	want(learn(m1), "also that of device kb of b", "also that of device ka of a")
	want(learn(master()), "also that of device kb of b", "also that of device ka of a") // it read nothing yet
	register("a", uuidA)
	register("b", uuidB)
	want(learn(m1), "is the UUID "+uuidB+" of b |") // b's GUID is its own UUID, in another byte order
	if s.Hosts["b"].Power.WhyBlocked() != "" {
		t.Errorf("b is doubted: %s", s.Hosts["b"].Power.WhyBlocked())
	}
	read(m1, "a", "ka", guidA) // the address was corrected
	want(learn(m1))
	const unrelatedGUID = "00112233445566778899aabbccddeeff"
	read(m1, "a", "ka", unrelatedGUID)
	want(learn(m1), "its GUID "+unrelatedGUID+" is not the UUID "+uuidA+" of a")
	if err := s.Apply(ledger.LearnPower{Host: "a", By: "maria", NewClearCount: 1, At: time.Now()}, ledger.Position{}); err != nil {
		t.Fatal(err)
	}
	want(learn(m1))
	m2 := master()
	read(m2, "a", "ka", unrelatedGUID)
	want(learn(m2)) // accepted, whoever is master
	read(m2, "a", "ka", guidB)
	want(learn(m2), "is the UUID "+uuidB)
	// The ledger has the GUID of a's correct BMC. A master that has not yet read the BMC that answers now withdraws no
	// doubt (P7).
	if err := s.Apply(ledger.LearnPower{Host: "a", GUID: guidA}, ledger.Position{}); err != nil {
		t.Fatal(err)
	}
	want(learn(master()), "is the UUID "+uuidB)
}

// The devices of two hosts return the same GUID, and the hosts' UUIDs are unknown. If an operator accepts a's
// device, b's stays doubted: a command for b could power a off (P2). The operator can accept both.
func TestAcceptingOneOfTwoEqualGUIDsKeepsTheOtherDoubted(t *testing.T) {
	fences := map[haven.HostID][][]Device{"a": {{{Name: "bmc", Key: "ka", Address: "ka"}}}, "b": {{{Name: "bmc", Key: "kb", Address: "kb"}}}}
	a, _ := newDevices(fences)
	s := ledger.New("c")
	apply := func(c ledger.Command) {
		t.Helper()
		if err := s.Apply(c, ledger.Position{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []haven.HostID{"a", "b"} {
		apply(ledger.RegisterHost{Host: id, Boot: haven.BootID(id) + "1", State: "s", Incarnation: 1})
		a.Readings.Add(id, "k"+string(id), fencing.Reading{State: haven.PowerOn, GUID: "00112233445566778899aabbccddeeff", Start: time.Now(), Finish: time.Now()})
	}
	for _, tt := range []struct {
		accept haven.HostID
		a, b   bool // doubted
	}{{"", true, true}, {"a", false, true}, {"b", false, false}} {
		if tt.accept != "" {
			apply(ledger.LearnPower{Host: tt.accept, By: "maria", NewClearCount: 1, At: time.Now()})
		}
		for _, c := range a.DoubtCommands(s, a.IdentityDoubts(s)) {
			apply(c)
		}
		if got := s.Hosts["a"].Power.WhyBlocked(); (got != "") != tt.a {
			t.Errorf("accepted %q: a: %q", tt.accept, got)
		}
		if got := s.Hosts["b"].Power.WhyBlocked(); (got != "") != tt.b {
			t.Errorf("accepted %q: b: %q", tt.accept, got)
		}
	}
}

// A device that is configured for two hosts fences neither: a command for one would hit the other.
func TestSharedAddressBlocksFencing(t *testing.T) {
	fences := map[haven.HostID][][]Device{"a": {{{Key: "ka", Address: "x"}}}, "b": {{{Key: "kb", Address: "x"}}}, "c": {{{Key: "kc", Address: "y"}}}}
	a, _ := newDevices(fences)
	s := ledger.New("c")
	for _, host := range []haven.HostID{"a", "b", "c"} {
		if err := s.Apply(ledger.RegisterHost{Host: host, Boot: "b", State: "s", Incarnation: 1}, ledger.Position{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range a.DoubtCommands(s, a.IdentityDoubts(s)) {
		if err := s.Apply(c, ledger.Position{}); err != nil {
			t.Fatal(err)
		}
	}
	for host, want := range map[haven.HostID]string{"a": "also configured for b", "b": "also configured for a", "c": ""} {
		if got := s.Hosts[host].Power.WhyBlocked(); !strings.Contains(got, want) || (want == "") != (got == "") {
			t.Errorf("%s: %q", host, got)
		}
	}
}

// An older master may have recorded a placeholder as a BMC's GUID, and doubted two BMCs for sharing it.
func TestRecordedPlaceholderIsIgnored(t *testing.T) {
	const placeholder, uuid, guid = "0102030405060708090a0b0c0d0e0f10", "a1234567-89ab-cdef-a123-456789abcd01", "a123456789abcdefa123456789abcd01"
	pw, _ := newDevices(map[haven.HostID][][]Device{"a": {{{Key: "ka", Address: "ka"}}}, "b": {{{Key: "kb", Address: "kb"}}}})
	s := ledger.New("c")
	for _, c := range []ledger.Command{
		ledger.RegisterHost{Host: "a", Boot: "a1", State: "s", Incarnation: 1, UUID: uuid},
		ledger.RegisterHost{Host: "b", Boot: "b1", State: "s", Incarnation: 1},
		ledger.LearnPower{Host: "a", GUID: placeholder},
		ledger.LearnPower{Host: "b", GUID: placeholder},
		ledger.DoubtDevices{Host: "b", Doubts: []ledger.DeviceDoubt{{Device: "kb", GUID: placeholder, Why: "shared", SameGUIDDevice: "ka"}}},
	} {
		if err := s.Apply(c, ledger.Position{}); err != nil {
			t.Fatal(err)
		}
	}
	if doubts := pw.IdentityDoubts(s); len(doubts) > 0 {
		t.Errorf("doubts: %+v", doubts)
	}
	now, known := time.Now(), s.Hosts["a"].Power
	pw.Readings.ApplyLedgerTrust("a", []string{"ka"}, known)
	pw.Readings.RecordAlive("a", []string{"ka"}, "a1", now)
	pw.Readings.Add("a", "ka", fencing.Reading{State: haven.PowerOn, GUID: guid, Start: now, Finish: now})
	if learned, distrust := pw.Readings.TrustFindings([]string{"ka"}); learned != guid || distrust != "" {
		t.Errorf("learned %q, distrust %q", learned, distrust)
	}
	got := pw.Readings.AppendReadings(nil, "a", "m", now, known, func(at time.Time) time.Duration { return at.Sub(now) })
	if len(got) != 1 || !got[0].Trusted || got[0].GUID == haven.No {
		t.Errorf("the detector gets %+v", got)
	}
}
