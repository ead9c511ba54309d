package hardware

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const readEvery = 20 * time.Second

// site feeds a Tracker with the readings of some BMCs, and applies its decisions.
type site struct {
	t       *testing.T
	s       *ledger.State
	tracker Tracker
	now     time.Time
	action  haven.HardwareAction
	parts   map[haven.HostID][]haven.Part
	// silent are the hosts whose BMCs give no reading, and down those that do not run.
	silent, down map[haven.HostID]bool
	commits      int
}

// newSite returns hosts whose parts have all read good. Each letter is a host.
func newSite(t *testing.T, hosts string) *site {
	x := &site{
		t: t, s: ledger.New("c"), now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), action: haven.HardwareMigrate,
		parts: map[haven.HostID][]haven.Part{}, silent: map[haven.HostID]bool{}, down: map[haven.HostID]bool{},
	}
	x.s.Generation, x.s.Level = 1, ledger.HardwareLevel
	for _, letter := range hosts {
		id := haven.HostID(letter)
		x.s.Hosts[id] = &ledger.Host{ID: id, Boot: "1"}
		x.set(id, haven.PartOK, "fan/1", "fan/2", "fan/3", "fan/4", "power_supply/1", "power_supply/2", "temperature/Inlet", "temperature/CPU",
			"memory/1", "processor/1", "system_disk/1", "bond/1", "multipath/1")
	}
	x.pass(readEvery)
	x.commits = 0
	return x
}

// unlisted makes site.set remove a part.
const unlisted haven.PartState = ""

// set changes parts, each given as kind/name.
func (x *site) set(host haven.HostID, state haven.PartState, parts ...string) {
	for _, text := range parts {
		kind, name, _ := strings.Cut(text, "/")
		p := haven.Part{Kind: haven.PartKind(kind), Name: name, State: state}
		x.parts[host] = slices.DeleteFunc(x.parts[host], func(o haven.Part) bool { return o.Kind == p.Kind && o.Name == p.Name })
		if state != unlisted {
			x.parts[host] = append(x.parts[host], p)
		}
	}
}

// pass takes a reading at once, and then one every readEvery until just before d has passed.
func (x *site) pass(d time.Duration) {
	for end := x.now.Add(d); x.now.Before(end); x.now = x.now.Add(readEvery) {
		in := Input{Now: x.now, Action: x.action, Running: map[haven.HostID]Readings{}}
		for id, parts := range x.parts {
			switch {
			case x.down[id]:
			case x.silent[id]:
				in.Running[id] = Readings{}
			default:
				in.Running[id] = Readings{haven.SourceBMC: {At: x.now, Parts: parts}}
			}
		}
		for range 2 { // The second step sees the ledger that the first has changed.
			for _, c := range x.tracker.Step(x.s, in) {
				x.apply(c)
				x.commits++
			}
		}
	}
}

func (x *site) apply(c ledger.Command) {
	if err := x.s.Apply(c, ledger.Position{}); err != nil {
		x.t.Fatalf("%+v: %v", c, err)
	}
}

func (x *site) acknowledge(host haven.HostID) {
	x.apply(ledger.AcknowledgeFaults{Host: host, Revision: x.s.Hosts[host].Hardware.Revision, By: "op"})
}

// moveVM lets a VM begin to leave a host that is being emptied.
func (x *site) moveVM(host haven.HostID) {
	request := ledger.MigrationRequest{Cause: ledger.MoveHardware, Since: x.s.Hosts[host].Hardware.Emptying.Since}
	x.s.VMs["vm"] = &ledger.VM{Migration: &ledger.Migration{From: host, To: "z", Request: request}}
}

// want checks all hosts with faults, as in "a: failing, emptied; b: degraded, shared".
func (x *site) want(want string) {
	x.t.Helper()
	var all []string
	for _, id := range x.s.HostIDs() {
		h := x.s.Hosts[id]
		if len(h.Hardware.Faults) == 0 {
			continue
		}
		text := fmt.Sprintf("%s: %s", id, h.Hardware.Degree())
		if slices.ContainsFunc(h.Hardware.Faults, func(f ledger.Fault) bool { return f.Shared }) {
			text += ", shared"
		}
		if h.IsBeingEmptied() {
			text += ", emptied"
		}
		all = append(all, text)
	}
	if got := strings.Join(all, "; "); got != want {
		x.t.Errorf("at %s: got %q, want %q", x.now.Format(time.TimeOnly), got, want)
	}
}

const (
	degraded = "a: degraded"
	emptied  = "a: failing, emptied"
	reported = "a: none"
)

func TestDegrees(t *testing.T) {
	for _, tt := range []struct {
		state       haven.PartState
		parts, want string
	}{
		{haven.PartCritical, "fan/1", degraded},
		{haven.PartCritical, "fan/1 fan/2", degraded},
		{haven.PartCritical, "fan/1 fan/2 fan/3", emptied},
		{haven.PartAbsent, "fan/1 fan/2 fan/3", emptied},
		{haven.PartWarning, "fan/1 fan/2 fan/3 fan/4", degraded},
		{haven.PartCritical, "power_supply/1", degraded},
		{haven.PartAbsent, "power_supply/1", degraded},
		{unlisted, "power_supply/1", degraded},
		{haven.PartCritical, "power_supply/1 power_supply/2", emptied},
		{unlisted, "power_supply/1 power_supply/2", ""},
		{haven.PartWarning, "temperature/CPU", degraded},
		{haven.PartCritical, "temperature/CPU", emptied},
		{haven.PartCritical, "temperature/Inlet", emptied},
		{haven.PartWarning, "memory/1 processor/1 system_disk/1", degraded},
		{haven.PartAbsent, "memory/1 processor/1", degraded},
		{haven.PartCritical, "memory/1", emptied},
		{haven.PartCritical, "processor/1", emptied},
		{haven.PartCritical, "system_disk/1", emptied},
		{haven.PartCritical, "bond/1 multipath/1", degraded},
		{haven.PartUnknown, "fan/1 fan/2 fan/3 temperature/CPU power_supply/1", ""},
		{unlisted, "fan/1 fan/2 fan/3 bond/1", ""},
		{haven.PartAbsent, "fan/9 power_supply/9 memory/9", ""},
		{haven.PartCritical, "fan/5 fan/6 fan/7 fan/8 fan/9 temperature/Panel memory/9", reported},
	} {
		t.Run(fmt.Sprint(tt.parts, " ", tt.state), func(t *testing.T) {
			x := newSite(t, "abc")
			x.set("a", tt.state, strings.Fields(tt.parts)...)
			x.pass(2 * readEvery)
			x.want("")
			x.pass(RoomWait)
			x.want(tt.want)
		})
	}
}

func TestRestraint(t *testing.T) {
	const cpu, inlet, confirmed = "temperature/CPU", "temperature/Inlet", 3 * readEvery
	overheat := func(x *site) {
		x.set("a", haven.PartCritical, cpu)
		x.pass(confirmed)
	}
	for name, script := range map[string]func(*site){
		"a quiet site commits nothing, also with a new master": func(x *site) {
			x.pass(time.Hour)
			x.tracker = Tracker{}
			x.pass(time.Hour)
			x.wantCommits(0)
		},
		"a new master knows which parts have worked": func(x *site) {
			x.tracker = Tracker{}
			overheat(x)
			x.want(emptied)
		},
		"fans that never worked do not count as lost": func(x *site) {
			x.set("a", haven.PartCritical, "fan/5", "fan/6", "fan/7", "fan/8", "fan/1")
			x.pass(confirmed)
			x.want(degraded)
		},
		"a part that was bad at first counts once it has worked": func(x *site) {
			x.set("a", haven.PartCritical, "memory/2")
			x.pass(confirmed)
			x.set("a", haven.PartOK, "memory/2")
			x.pass(RepairedAfter + readEvery)
			x.want("")
			x.set("a", haven.PartCritical, "memory/2")
			x.pass(confirmed)
			x.want(emptied)
		},
		"renamed power supplies are not missing": func(x *site) {
			x.set("a", unlisted, "power_supply/1", "power_supply/2")
			x.set("a", haven.PartOK, "power_supply/A", "power_supply/B")
			x.pass(time.Hour)
			x.want("")
		},
		"power supplies must be lost at the same time": func(x *site) {
			x.set("a", haven.PartCritical, "power_supply/1")
			x.pass(confirmed)
			x.set("a", haven.PartOK, "power_supply/1")
			x.set("a", haven.PartCritical, "power_supply/2")
			x.pass(confirmed)
			x.want(degraded)
			x.set("a", haven.PartCritical, "power_supply/1")
			x.pass(2 * readEvery)
			x.want(degraded)
			x.pass(readEvery)
			x.want(emptied)
			x.set("a", haven.PartOK, "power_supply/1")
			x.pass(confirmed)
			x.want(emptied)
		},
		"nor are they if some of their names stay": func(x *site) {
			others := []string{"power_supply/1 input", "power_supply/1 output", "power_supply/2 input", "power_supply/2 output"}
			x.set("a", haven.PartOK, others...)
			x.pass(readEvery)
			x.set("a", unlisted, others...)
			x.pass(time.Hour)
			x.want("")
			x.set("a", unlisted, "power_supply/1")
			x.pass(confirmed)
			x.want(degraded)
		},
		"the old names of fans are no spares": func(x *site) {
			x.set("a", unlisted, "fan/1", "fan/2", "fan/3", "fan/4")
			x.set("a", haven.PartOK, "fan/A", "fan/B", "fan/C", "fan/D")
			x.pass(readEvery)
			x.set("a", haven.PartCritical, "fan/A", "fan/B", "fan/C")
			x.pass(confirmed)
			x.want(emptied)
		},
		"missing readings neither confirm nor end a fault": func(x *site) {
			x.set("a", haven.PartCritical, cpu)
			x.pass(2 * readEvery)
			x.silent["a"] = true
			x.pass(time.Hour)
			x.want("")
			x.silent["a"] = false
			x.pass(confirmed)
			x.silent["a"] = true
			x.pass(time.Hour)
			x.want(emptied)
		},
		"the fans of a host that is off do not count": func(x *site) {
			x.set("a", haven.PartCritical, "fan/1", "fan/2", "fan/3", "fan/4")
			x.pass(readEvery)
			x.down["a"] = true
			x.pass(time.Hour)
			x.want("")
		},
		"a host that has rebooted and cooled down is not emptied": func(x *site) {
			overheat(x)
			x.s.Hosts["a"].Boot = "2"
			x.set("a", haven.PartOK, cpu)
			x.pass(readEvery)
			x.want("a: failing")
		},
		"flaps within a fault commit nothing": func(x *site) {
			overheat(x)
			x.commits = 0
			for _, state := range slices.Repeat([]haven.PartState{haven.PartOK, haven.PartWarning, haven.PartCritical}, 20) {
				x.set("a", state, cpu)
				x.pass(2 * time.Minute)
			}
			x.wantCommits(0)
		},
		"a part empties its host once in a week": func(x *site) {
			overheat(x)
			x.moveVM("a")
			x.set("a", haven.PartOK, cpu)
			x.pass(RepairedAfter + readEvery)
			x.want("")
			overheat(x)
			x.want("a: failing")
			x.set("a", haven.PartOK, cpu)
			x.pass(RepairedAgainAfter)
			x.want("a: failing")
			x.pass(readEvery)
			x.now = x.now.Add(RemembersFor)
			overheat(x)
			x.want(emptied)
		},
		"that also holds if it only drops to a warning": func(x *site) {
			overheat(x)
			x.moveVM("a")
			x.set("a", haven.PartWarning, cpu)
			x.pass(RepairedAfter + readEvery)
			x.want(degraded)
			overheat(x)
			x.want("a: failing")
		},
		"a fault that has moved no VM may still do so": func(x *site) {
			overheat(x)
			x.set("a", haven.PartOK, cpu)
			x.pass(RepairedAfter + readEvery)
			overheat(x)
			x.want(emptied)
		},
		"an acknowledged fault counts again when it gets worse": func(x *site) {
			x.set("a", haven.PartWarning, "memory/1")
			x.pass(confirmed)
			x.acknowledge("a")
			x.pass(time.Hour)
			x.want(reported)
			x.set("a", haven.PartCritical, "memory/1")
			x.pass(confirmed)
			x.want(emptied)
		},
		"an acknowledged empty slot is forgotten": func(x *site) {
			x.set("a", haven.PartAbsent, "power_supply/1")
			x.pass(confirmed)
			x.acknowledge("a")
			x.pass(2 * RepairedAfter)
			x.want("")
		},
		"a hot room waits for the second host": func(x *site) {
			x.set("a", haven.PartCritical, inlet, cpu)
			x.pass(2 * time.Minute)
			x.want("")
			x.set("b", haven.PartWarning, inlet)
			x.pass(confirmed)
			x.want("a: failing, shared; b: degraded, shared")
		},
		"a warning on another host shows a hot room without an inlet sensor": func(x *site) {
			x.set("a", haven.PartCritical, cpu)
			x.pass(2 * readEvery)
			x.set("b", haven.PartWarning, cpu)
			x.pass(2 * readEvery)
			x.want("")
			x.pass(readEvery)
			x.want("a: failing, shared; b: degraded, shared")
		},
		"the emptying ends when the room turns out to be hot": func(x *site) {
			overheat(x)
			x.set("b", haven.PartWarning, cpu)
			x.pass(confirmed)
			x.want("a: failing, shared; b: degraded, shared")
		},
		"a host that stays hot in a room that has cooled is emptied": func(x *site) {
			x.set("b", haven.PartCritical, cpu)
			overheat(x)
			x.set("b", haven.PartOK, cpu)
			x.pass(RepairedAfter + readEvery)
			x.want(emptied)
		},
		"a flapping sensor elsewhere does not hide a hot host": func(x *site) {
			x.set("a", haven.PartCritical, cpu)
			for _, state := range []haven.PartState{haven.PartWarning, haven.PartOK, haven.PartWarning} {
				x.set("b", state, cpu)
				x.pass(readEvery)
			}
			x.want(emptied)
		},
		"a processor and a module that are critical in a hot room move nothing": func(x *site) {
			x.set("a", haven.PartCritical, inlet, "processor/1", "memory/1")
			x.pass(2 * time.Minute)
			x.want("")
			x.set("b", haven.PartWarning, inlet)
			x.pass(confirmed)
			x.want("a: failing, shared; b: degraded, shared")
		},
		"one that stays critical when the room has cooled does": func(x *site) {
			x.set("a", haven.PartCritical, inlet, "processor/1")
			x.set("b", haven.PartWarning, inlet)
			x.pass(confirmed)
			x.set("a", haven.PartOK, inlet)
			x.set("b", haven.PartOK, inlet)
			x.pass(RepairedAfter + readEvery)
			x.want(emptied)
		},
		"and so does one that had failed before the room became hot": func(x *site) {
			x.set("a", haven.PartCritical, "processor/1")
			x.pass(confirmed)
			x.set("a", haven.PartWarning, inlet)
			x.set("b", haven.PartWarning, inlet)
			x.pass(confirmed)
			if !x.s.Hosts["a"].IsBeingEmptied() {
				x.t.Error("the emptying has ended")
			}
		},
		"memory errors have no common cause": func(x *site) {
			x.set("a", haven.PartCritical, "memory/1")
			x.set("b", haven.PartWarning, "memory/1")
			x.pass(confirmed)
			x.want(emptied + "; b: degraded")
		},
		"report empties no host, and off forgets everything": func(x *site) {
			x.action = haven.HardwareReport
			overheat(x)
			x.want("a: failing")
			x.action = haven.HardwareOff
			x.pass(readEvery)
			x.commits = 0
			x.pass(time.Hour)
			x.want("")
			x.wantCommits(0)
		},
		"nothing is recorded before the upgrade is finished": func(x *site) {
			x.s.Level = ledger.HardwareLevel - 1
			overheat(x)
			x.wantCommits(0)
		},
	} {
		for _, hosts := range []string{"ab", "abc"} {
			t.Run(name+", "+hosts, func(t *testing.T) { script(newSite(t, hosts)) })
		}
	}
}

func (x *site) wantCommits(n int) {
	x.t.Helper()
	if x.commits != n {
		x.t.Errorf("%d commits, want %d", x.commits, n)
	}
}

func TestWarningsLeaveRoomForAFailedPart(t *testing.T) {
	x := newSite(t, "ab")
	var sensors []string
	for n := range 2 * ledger.MaxFaults {
		sensors = append(sensors, fmt.Sprint("memory/DIMM ", n))
	}
	x.set("a", haven.PartOK, sensors...)
	x.pass(readEvery)
	x.set("a", haven.PartWarning, sensors...)
	x.pass(time.Minute)
	x.set("a", haven.PartCritical, "processor/1")
	x.pass(time.Minute)
	x.want(emptied)
}
