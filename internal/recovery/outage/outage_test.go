package outage

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
)

func at(second int) time.Time { return time.Date(2026, 3, 1, 12, 0, second, 0, time.UTC) }

func listing(boot haven.BootID, second int, vms ...haven.VMID) lastalive.Stamp {
	return lastalive.Stamp{Boot: boot, At: at(second), VMs: vms, Complete: true}
}

// withoutVMs returns the lists of boot "1" for each second of a period in which no VM runs.
func withoutVMs(from, to int) (all []lastalive.Stamp) {
	for second := from; second <= to; second++ {
		all = append(all, listing("1", second))
	}
	return all
}

// withOutage returns a ledger in which VM "v" has an outage on host "a" in boot "1", and an empty tracker.
func withOutage(o ledger.Outage) (*ledger.State, *lastalive.Tracker) {
	s := ledger.New("lab")
	s.Level, o.Host, o.Boot = ledger.MinLevel, "a", "1"
	s.VMs["v"] = &ledger.VM{ID: "v", Outages: []ledger.Outage{o}}
	return s, new(lastalive.Tracker)
}

func apply(t *testing.T, s *ledger.State, commands []ledger.Command) {
	t.Helper()
	for _, c := range commands {
		if err := s.Apply(c, ledger.Position{}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOutageStartIsDatedFromTheEvidence(t *testing.T) {
	type seen = []lastalive.Stamp
	const gone, reboot = ledger.FreedByGone, ledger.FreedByReboot
	agentDown := []ledger.Decision{{At: at(110), Host: "a", Boot: "1", To: haven.VerdictAgentDown}}
	unreachable := []ledger.Decision{{At: at(584), Host: "a", Boot: "1", To: haven.VerdictUnreachable}, {At: at(600), Host: "a", Boot: "1", To: haven.VerdictDead}}
	for name, tt := range map[string]struct {
		cause     ledger.FreedBy
		seen      seen
		stamp     lastalive.Stamp
		decisions []ledger.Decision
		from      int // it is noticed at 600
		dated     bool
		migrating bool
		wrote     int
	}{
		"nothing is known":                {cause: reboot, from: 600},
		"a crash that is noticed late":    {cause: gone, seen: append(seen{listing("1", 100, "v")}, withoutVMs(101, 599)...), from: 100, dated: true},
		"a crash while nobody looked":     {cause: gone, seen: append(seen{listing("1", 100, "v")}, withoutVMs(400, 599)...), from: 400},
		"an observer that lost track":     {cause: reboot, seen: seen{listing("1", 100, "v")}, from: 600},
		"its heartbeats stopped first":    {cause: reboot, seen: seen{listing("1", 590, "v")}, from: 600},
		"a reboot without the agent":      {cause: reboot, seen: seen{listing("1", 100, "v"), listing("2", 105)}, decisions: agentDown, from: 100, dated: true},
		"during a migration":              {cause: reboot, stamp: listing("1", 100, "v"), migrating: true, from: 100},
		"listed for a start that failed":  {cause: ledger.FreedByFailure, seen: seen{listing("1", 597, "v"), listing("1", 599)}, from: 597},
		"an old list after a hang":        {cause: ledger.FreedByFence, seen: seen{listing("1", 601, "v")}, from: 600},
		"started there again after a cut": {cause: ledger.FreedByFence, stamp: listing("1", 601, "v"), from: 600},
		"a blackout":                      {cause: reboot, stamp: listing("1", 100, "v"), from: 100, dated: true},
		"stopped before the blackout":     {cause: reboot, stamp: listing("1", 100), from: 105},
		"the agent died long before":      {cause: reboot, stamp: listing("1", 100, "v"), decisions: agentDown, from: 600},
		"its last writes were seen late":  {cause: ledger.FreedByProof, seen: seen{listing("1", 580, "v")}, decisions: unreachable, wrote: 581, from: 580, dated: true},
		"it wrote without heartbeats":     {cause: ledger.FreedByProof, seen: seen{listing("1", 580, "v")}, decisions: unreachable, wrote: 595, from: 600},
		"another master saw its writes":   {cause: ledger.FreedByProof, seen: seen{listing("1", 580, "v")}, decisions: unreachable, from: 600},
	} {
		s, tracker := withOutage(ledger.Outage{From: at(600), Noticed: at(600), Cause: tt.cause, Migrating: tt.migrating})
		s.Decisions = tt.decisions
		for _, l := range tt.seen {
			tracker.Observe("a", lastalive.HelperHeartbeat, l)
		}
		if tt.wrote > 0 {
			tracker.ObserveWrite("a", "1", at(tt.wrote))
		}
		if tt.stamp.Boot != "" {
			tracker.AddStamp("a", tt.stamp)
		}
		apply(t, s, CorrectStartTimes(s, tracker, at(601)))
		if o := s.VMs["v"].Outages[0]; !o.From.Equal(at(tt.from)) || o.Dated != tt.dated || len(CorrectStartTimes(s, tracker, at(602))) > 0 {
			t.Errorf("%s: %+v, want it from %s, dated %t, and no further change", name, o, at(tt.from), tt.dated)
		}
	}
}

// The start was ordered at 110, but the master could record it only at 120.
func TestOutageEndsWithTheFirstReportOfTheVM(t *testing.T) {
	type report struct {
		boot   haven.BootID
		second int
		state  haven.VMState
	}
	type seen = []report
	const off, starting, running = haven.VMShutOff, haven.VMPaused, haven.VMRunning
	for name, tt := range map[string]struct {
		seen  seen
		until int
	}{
		"reported earlier":         {seen{{"2", 110, off}, {"2", 112, running}, {"2", 115, running}}, 112},
		"reported just then":       {seen{{"2", 110, off}, {"2", 120, running}}, 120},
		"a slow start":             {seen{{"2", 111, starting}, {"2", 120, running}}, 120},
		"a slow start, then late":  {seen{{"2", 111, starting}, {"2", 114, running}}, 114},
		"gone in between":          {seen{{"2", 112, running}, {"2", 113, off}, {"2", 116, running}}, 116},
		"listed before its order":  {seen{{"2", 105, running}, {"2", 112, running}}, 120},
		"listed in another boot":   {seen{{"1", 112, running}}, 120},
		"a master that saw no one": {nil, 120},
	} {
		s, tracker := withOutage(ledger.Outage{From: at(100), Noticed: at(104), Until: at(120), To: "b"})
		order := &ledger.OrderRecord{Status: haven.OrderStarted, CommittedAt: at(110), ReportedAt: at(120)}
		order.Target, order.TargetBoot = "b", "2"
		s.VMs["v"].Order = order
		for _, r := range tt.seen {
			inv := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "v", State: r.state}}}
			tracker.Observe("b", lastalive.Report, listing(r.boot, r.second, lastalive.Running(&inv)...))
			tracker.ObserveStarts("b", r.boot, &inv, at(r.second))
		}
		apply(t, s, CorrectEndTimes(s, tracker, at(121)))
		if o := s.VMs["v"].Outages[0]; !o.Until.Equal(at(tt.until)) || !o.From.Equal(at(100)) || len(CorrectEndTimes(s, tracker, at(122))) > 0 {
			t.Errorf("%s: %+v, want it until %s, and no further change", name, o, at(tt.until))
		}
	}
}

// The ledger counts an outage from the announcement of a shutdown, but a host may then run its VMs for minutes.
func TestLowerBoundExcludesTimeInWhichTheVMRan(t *testing.T) {
	for name, tt := range map[string]struct {
		seen      []lastalive.Stamp
		stamp     lastalive.Stamp
		migrating bool
		from      int
	}{
		"during a migration":  {seen: []lastalive.Stamp{listing("1", 100, "v"), listing("1", 160, "v")}, migrating: true, from: 160},
		"while nobody looked": {seen: []lastalive.Stamp{listing("1", 130, "v"), listing("1", 160)}, from: 160},
		"never seen":          {migrating: true, from: 200},
		"never seen, and gone by the host's last stamp": {stamp: listing("1", 160), from: 165},
	} {
		s, tracker := withOutage(ledger.Outage{From: at(100), Noticed: at(200), Cause: ledger.FreedByReboot, Migrating: tt.migrating})
		s.Decisions = []ledger.Decision{{At: at(100), Host: "a", Boot: "1", To: haven.VerdictShutdown}}
		for _, l := range tt.seen {
			tracker.Observe("a", lastalive.HelperHeartbeat, l)
		}
		if tt.stamp.Boot != "" {
			tracker.AddStamp("a", tt.stamp)
		}
		apply(t, s, CorrectStartTimes(s, tracker, at(201)))
		if o := s.VMs["v"].Outages[0]; !o.From.Equal(at(tt.from)) || o.Dated || len(CorrectStartTimes(s, tracker, at(202))) > 0 {
			t.Errorf("%s: %+v, want a lower bound from %s, and no further change", name, o, at(tt.from))
		}
	}
}

// A host announced its shutdown at 100, and its VM was freed at 200. The master did not see the VM stop.
func TestAnnouncedShutdownDoesNotShowThatAVMWasDown(t *testing.T) {
	type seen = []lastalive.Stamp
	for name, tt := range map[string]struct {
		seen                      seen
		announced, recorded, from int
		restarted                 int // when the VM's previous outage ended
	}{
		"heartbeats without a full list":   {seen: seen{{Boot: "1", At: at(198)}}, announced: 100, recorded: 100, from: 200},
		"listed only before":               {seen: seen{listing("1", 90, "v"), listing("1", 160)}, announced: 100, recorded: 100, from: 160},
		"the next boot was seen":           {seen: seen{{Boot: "1", At: at(150)}, listing("2", 180)}, announced: 100, recorded: 100, from: 180},
		"an older incident":                {announced: 100, recorded: 50, from: 200},
		"restarted during the shutdown":    {announced: 100, restarted: 102, recorded: 102, from: 200},
		"another master has corrected it":  {announced: 100, recorded: 160, from: 160},
		"announced after the VM was freed": {announced: 201, recorded: 100, from: 100},
	} {
		s, tracker := withOutage(ledger.Outage{From: at(tt.recorded), Noticed: at(200), Cause: ledger.FreedByProof})
		s.Decisions = []ledger.Decision{{At: at(tt.announced), Host: "a", Boot: "1", To: haven.VerdictShutdown}}
		vm := s.VMs["v"]
		vm.Outages = []ledger.Outage{{Until: at(tt.restarted), To: "a", Dated: true}, vm.Outages[0]}
		for _, l := range tt.seen {
			tracker.Observe("a", lastalive.HelperHeartbeat, l)
		}
		apply(t, s, CorrectStartTimes(s, tracker, at(201)))
		if o := s.VMs["v"].Outages[1]; !o.From.Equal(at(tt.from)) || o.Dated || len(CorrectStartTimes(s, tracker, at(202))) > 0 {
			t.Errorf("%s: from %s, dated %t; want a lower bound from %s, and no further change", name, o.From, o.Dated, at(tt.from))
		}
	}
}

func TestOnlyABlackoutIsAClusterOutage(t *testing.T) {
	for name, tt := range map[string]struct {
		rebooted, otherSeen int // the cluster starts at 100
		shutdown            *ledger.Shutdown
		want                bool
	}{
		"a blackout":                  {100, 50, nil, true},
		"a host stayed up":            {100, 102, nil, false},
		"only the agents restarted":   {10, 50, nil, false},
		"a planned shutdown":          {100, 50, &ledger.Shutdown{Phase: ledger.ShutdownPoweringOff, Since: at(40)}, false},
		"one that has just ended":     {100, 50, &ledger.Shutdown{Phase: ledger.ShutdownOver, Since: at(102)}, false},
		"a blackout after such a one": {100, 50, &ledger.Shutdown{Phase: ledger.ShutdownOver, Since: at(20)}, true},
	} {
		s, tracker := ledger.New("lab"), new(lastalive.Tracker)
		s.Hosts["a"] = &ledger.Host{ID: "a", Boot: "2", PastBoots: []haven.BootID{"1"}, RebootedAt: at(tt.rebooted)}
		s.Hosts["b"], s.Shutdown = &ledger.Host{ID: "b", Boot: "1"}, tt.shutdown
		tracker.Observe("b", lastalive.Report, listing("1", tt.otherSeen))
		o, got := Recognise(s, tracker, "a", at(100), at(110))
		s.ClusterOutages = append(s.ClusterOutages, o)
		if _, again := Recognise(s, tracker, "b", at(101), at(120)); got != tt.want || again {
			t.Errorf("%s: recognised %t, and by the next master %t", name, got, again)
		}
	}
}

func TestOnlyIncidentsWithConsequencesAreReported(t *testing.T) {
	off := &haven.Proof{Kind: haven.ProofPowerOff}
	for name, tt := range map[string]struct {
		in          ledger.Incident
		maintenance *ledger.Maintenance
		silent      bool
	}{
		"the host recovered":     {silent: true},
		"it lost power":          {in: ledger.Incident{Proof: off}},
		"it was shut down":       {in: ledger.Incident{Proof: off, Verdict: haven.VerdictShutdown}, silent: true},
		"it was in maintenance":  {in: ledger.Incident{Proof: off}, maintenance: &ledger.Maintenance{}, silent: true},
		"fenced, in maintenance": {in: ledger.Incident{Proof: off, Attempts: []ledger.FenceAttempt{{Proved: true}}}, maintenance: &ledger.Maintenance{}},
		"cut off, and came back": {in: ledger.Incident{PartialProof: &haven.Proof{}}},
	} {
		s, in := ledger.New("lab"), tt.in
		s.Level = ledger.MinLevel
		in.ID, in.Host, in.Due, in.Step, in.ClosedAt = "i", "a", ledger.DueBoth, haven.StepClosed, at(5)
		s.Incidents["i"], s.Hosts["a"] = &in, &ledger.Host{Maintenance: tt.maintenance}
		got := Unreported(s)
		if len(got) != 1 || got[0].Silent != tt.silent {
			t.Fatalf("%s: %+v", name, got)
		}
		if apply(t, s, got[0].MarkReported); len(Unreported(s)) != 0 {
			t.Errorf("%s: it is still unreported", name)
		}
	}
}

func TestPausedCopyOfAMigrationDoesNotCountAsRunning(t *testing.T) {
	var tracker lastalive.Tracker
	inv := haven.Inventory{VMs: []haven.VMInfo{{ID: "v", State: haven.VMRunning}}}
	for second := 100; second < 200; second++ {
		tracker.Observe("a", lastalive.Report, listing("1", second, lastalive.Running(&inv)...))
		tracker.Observe("a", lastalive.AgentHeartbeat, listing("1", second, "v"))
		inv.VMs[0].State, inv.VMs[0].Reason = haven.VMPaused, "migration"
	}
	if p := tracker.VMStopPeriod("a", "1", "v", at(195)); !p.LastSeen.Equal(at(100)) {
		t.Errorf("last seen at %s, want %s", p.LastSeen, at(100))
	}
}

// The VM stopped at 100. It ran again while this agent was not the master, and so got no reports.
func TestStopBeforeASilenceDoesNotDateALaterOutage(t *testing.T) {
	for name, lastHeartbeat := range map[string]int{"without a store": 0, "with heartbeats": 195} {
		var tracker lastalive.Tracker
		for _, l := range []lastalive.Stamp{listing("1", 100, "v"), listing("1", 101), listing("1", 198), listing("1", 200)} {
			tracker.Observe("a", lastalive.Report, l)
		}
		var want time.Time
		if lastHeartbeat != 0 {
			want = at(lastHeartbeat)
			tracker.Observe("a", lastalive.AgentHeartbeat, listing("1", lastHeartbeat, "v"))
		}
		if p := tracker.VMStopPeriod("a", "1", "v", at(190)); !p.LastSeen.Equal(want) {
			t.Errorf("%s: last seen at %s, want %s", name, p.LastSeen, want)
		}
	}
}

// A partition begins at 100, and the VM crashes at 105. A report that was sent before that arrives at 120.
func TestDelayedReportDoesNotDateAnOutage(t *testing.T) {
	type seen = []lastalive.Stamp
	delayed := seen{listing("1", 100, "v"), listing("1", 120, "v"), listing("1", 122)}
	for name, tt := range map[string]struct {
		reports, heartbeats seen
		from                int
		dated               bool
	}{
		"heartbeats show the crash": {delayed, append(seen{listing("1", 105, "v")}, withoutVMs(106, 122)...), 105, true},
		"without a store":           {delayed, nil, 122, false},
		"two delayed reports":       {seen{delayed[0], delayed[1], delayed[1], delayed[2]}, nil, 122, false},
		"it crashes only later":     {seen{delayed[0], delayed[1], listing("1", 121, "v"), delayed[2]}, nil, 121, true},
	} {
		s, tracker := withOutage(ledger.Outage{From: at(122), Noticed: at(122), Cause: ledger.FreedByGone})
		for _, l := range tt.reports {
			tracker.Observe("a", lastalive.Report, l)
		}
		for _, l := range tt.heartbeats {
			tracker.Observe("a", lastalive.AgentHeartbeat, l)
		}
		apply(t, s, CorrectStartTimes(s, tracker, at(123)))
		if o := s.VMs["v"].Outages[0]; !o.From.Equal(at(tt.from)) || o.Dated != tt.dated {
			t.Errorf("%s: from %s, dated %t; want %s, %t", name, o.From, o.Dated, at(tt.from), tt.dated)
		}
	}
}

// A host announced its shutdown at 100. The next master saw the VM at 103, and then stalled.
// Later it found a newer heartbeat of unknown age.
func TestPartlyObservedShutdownIsDatedOnlyByItsStamp(t *testing.T) {
	for name, tt := range map[string]struct {
		stamp       lastalive.Stamp
		found, from int
		dated       bool
	}{
		"the host ran on":       {found: 150, from: 150},
		"its stamp has the end": {stamp: listing("1", 120, "v"), found: 150, from: 120, dated: true},
		"an earlier stall":      {found: 90, from: 103, dated: true},
	} {
		s, tracker := withOutage(ledger.Outage{From: at(100), Noticed: at(200), Cause: ledger.FreedByProof})
		s.Decisions = []ledger.Decision{{At: at(100), Host: "a", Boot: "1", To: haven.VerdictShutdown}}
		tracker.Observe("a", lastalive.AgentHeartbeat, listing("1", 103, "v"))
		tracker.ObserveUndated("a", "1", at(tt.found))
		if tt.stamp.Boot != "" {
			tracker.AddStamp("a", tt.stamp)
		}
		apply(t, s, CorrectStartTimes(s, tracker, at(201)))
		if o := s.VMs["v"].Outages[0]; !o.From.Equal(at(tt.from)) || o.Dated != tt.dated || len(CorrectStartTimes(s, tracker, at(202))) > 0 {
			t.Errorf("%s: %+v, want it from %s, dated %t, and no further change", name, o, at(tt.from), tt.dated)
		}
	}
}

// Heartbeats list a VM until 100, also if a migration has left it paused. Its host's reboot is noticed at 200.
func TestListingBeforeTheEndOfAMigrationDoesNotDateAnOutage(t *testing.T) {
	for name, tt := range map[string]struct {
		latest ledger.Migration
		dated  bool
	}{
		"it ended before the listing":     {ledger.Migration{Result: ledger.MoveFailed, BegunAt: at(80), EndedAt: at(90)}, true},
		"it ended when the host was off":  {ledger.Migration{Result: ledger.MoveLost, BegunAt: at(80), EndedAt: at(102)}, false},
		"a later one replaced its record": {ledger.Migration{Result: ledger.MoveDone, BegunAt: at(210), EndedAt: at(215)}, false},
		"a later one is under way":        {ledger.Migration{BegunAt: at(210)}, false},
	} {
		s, tracker := withOutage(ledger.Outage{From: at(98), Noticed: at(200), Cause: ledger.FreedByReboot})
		s.Decisions = []ledger.Decision{{At: at(98), Host: "a", Boot: "1", To: haven.VerdictShutdown}}
		s.VMs["v"].Migration = &tt.latest
		tracker.Observe("a", lastalive.AgentHeartbeat, listing("1", 100, "v"))
		apply(t, s, CorrectStartTimes(s, tracker, at(220)))
		if o := s.VMs["v"].Outages[0]; !o.From.Equal(at(100)) || o.Dated != tt.dated || len(CorrectStartTimes(s, tracker, at(221))) > 0 {
			t.Errorf("%s: %+v, want it from %s, dated %t, and no further change", name, o, at(100), tt.dated)
		}
	}
}
