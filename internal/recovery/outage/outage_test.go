package outage

import (
	"cmp"
	"maps"
	"slices"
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
	s.Level, o.Host, o.Boot = ledger.Newest, "a", "1"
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

// verdicts returns decisions about boot "1" of host "a", from the second of each.
func verdicts(to map[int]haven.Verdict) (all []ledger.Decision) {
	for _, second := range slices.Sorted(maps.Keys(to)) {
		all = append(all, ledger.Decision{At: at(second), Host: "a", Boot: "1", To: to[second]})
	}
	return all
}

// wantBeginnings corrects the latest outage of VM "v", and checks its beginnings. A lastRan of 0 means unknown.
func wantBeginnings(t *testing.T, s *ledger.State, e Evidence, lastRan, from int) {
	t.Helper()
	apply(t, s, CorrectStartTimes(s, e, at(601)))
	outages := s.VMs["v"].Outages
	o := outages[len(outages)-1]
	if o.StartUnknown() != (lastRan == 0) || !o.Start().Equal(at(cmp.Or(lastRan, from))) || !o.From.Equal(at(from)) {
		t.Errorf("it began between %s and %s, want the seconds %d and %d", o.LastRan, o.From, lastRan, from)
	}
	if again := CorrectStartTimes(s, e, at(602)); len(again) > 0 {
		t.Errorf("it changes again: %+v", again)
	}
}

func TestOutageStartIsDatedFromTheEvidence(t *testing.T) {
	type seen = []lastalive.Stamp
	type changes = map[int]haven.Verdict
	const gone, reboot, proof = ledger.FreedByGone, ledger.FreedByReboot, ledger.FreedByProof
	agentDown := changes{110: haven.VerdictAgentDown}
	unreachable := changes{581: haven.VerdictSuspect, 584: haven.VerdictUnreachable, 598: haven.VerdictFailed}
	shutdown := changes{100: haven.VerdictShutdown}
	at100, at580 := listing("1", 100, "v"), listing("1", 580, "v")
	for name, tt := range map[string]struct {
		cause         ledger.FreedBy
		seen          seen
		stamp         lastalive.Stamp
		verdicts      changes
		active        []int // when the host answered or its VMs wrote
		masterSince   int   // 600 unless it is set
		lastRan, from int   // it is noticed at 600
	}{
		"nothing is known":                {cause: reboot, from: 600},
		"a crash that is noticed late":    {cause: gone, seen: append(seen{at100}, withoutVMs(101, 599)...), masterSince: 1, lastRan: 100, from: 101},
		"a crash while nobody looked":     {cause: gone, seen: append(seen{at100}, withoutVMs(400, 599)...), masterSince: 1, lastRan: 100, from: 400},
		"a stop under an earlier term":    {cause: gone, seen: seen{at100, listing("1", 101)}, masterSince: 500, lastRan: 100, from: 600},
		"an observer that lost track":     {cause: reboot, seen: seen{at100}, lastRan: 100, from: 600},
		"a list from hours ago":           {cause: gone, seen: seen{listing("1", -7200, "v"), {Boot: "1", At: at(599)}}, from: 600},
		"a silent host":                   {cause: proof, seen: seen{at100}, verdicts: changes{101: haven.VerdictSuspect, 108: haven.VerdictFailed}, lastRan: 100, from: 101},
		"a reboot without the agent":      {cause: reboot, seen: seen{at100, listing("2", 105)}, verdicts: agentDown, lastRan: 100, from: 105},
		"its next boot answers probes":    {cause: reboot, seen: seen{at100, listing("2", 200)}, active: []int{190, 192}, masterSince: 1, lastRan: 100, from: 100},
		"it answered without an agent":    {cause: proof, seen: seen{at100}, active: []int{102, 104, 300, 302}, masterSince: 1, lastRan: 100, from: 302},
		"a heartbeat was read late":       {cause: proof, seen: seen{at100}, verdicts: changes{132: haven.VerdictAgentDown}, masterSince: 1, lastRan: 100, from: 100},
		"it failed before this term":      {cause: proof, seen: seen{at100}, masterSince: 103, lastRan: 100, from: 103},
		"its boot is forgotten":           {cause: proof, masterSince: 1, from: 600},
		"an old list after a hang":        {cause: ledger.FreedByFence, seen: seen{listing("1", 601, "v")}, from: 600},
		"started there again after a cut": {cause: ledger.FreedByFence, stamp: listing("1", 601, "v"), from: 600},
		"a blackout":                      {cause: reboot, stamp: at100, lastRan: 100, from: 105},
		"stopped before the blackout":     {cause: reboot, stamp: listing("1", 100), from: 105},
		"the agent died long before":      {cause: reboot, stamp: at100, verdicts: agentDown, lastRan: 100, from: 600},
		"its last writes were seen late":  {cause: proof, seen: seen{at580}, verdicts: unreachable, active: []int{582}, masterSince: 1, lastRan: 580, from: 582},
		"it wrote without heartbeats":     {cause: proof, seen: seen{at580}, verdicts: unreachable, active: []int{595}, masterSince: 1, lastRan: 580, from: 595},
		"another master saw its writes":   {cause: proof, seen: seen{at580}, verdicts: unreachable, masterSince: 599, lastRan: 580, from: 598},
		"it ran on after an announcement": {cause: proof, seen: seen{listing("1", 130, "v"), listing("1", 160)}, verdicts: shutdown, active: []int{599}, masterSince: 1, lastRan: 130, from: 160},
		"only an announcement was seen":   {cause: proof, verdicts: shutdown, from: 600},
	} {
		t.Run(name, func(t *testing.T) {
			s, tracker := withOutage(ledger.Outage{From: at(600), Noticed: at(600), Cause: tt.cause})
			s.Decisions = verdicts(tt.verdicts)
			for _, l := range tt.seen {
				tracker.Observe("a", lastalive.HelperHeartbeat, l)
			}
			for _, second := range tt.active {
				tracker.ObserveActivity("a", "1", at(second))
			}
			if tt.stamp.Boot != "" {
				tracker.AddStamp("a", tt.stamp)
			}
			wantBeginnings(t, s, Evidence{Seen: tracker, MasterSince: at(cmp.Or(tt.masterSince, 600))}, tt.lastRan, tt.from)
			// A master that has seen nothing keeps the record.
			wantBeginnings(t, s, Evidence{Seen: new(lastalive.Tracker), MasterSince: at(601)}, tt.lastRan, tt.from)
		})
	}
}

func TestOutageDoesNotBeginBeforeTheLastOneEnded(t *testing.T) {
	s, tracker := withOutage(ledger.Outage{From: at(600), Noticed: at(600), Cause: ledger.FreedByGone})
	vm := s.VMs["v"]
	vm.Outages = []ledger.Outage{{Until: at(300), To: "a"}, vm.Outages[0]}
	for _, l := range append([]lastalive.Stamp{listing("1", 100, "v")}, withoutVMs(101, 102)...) {
		tracker.Observe("a", lastalive.Report, l)
	}
	wantBeginnings(t, s, Evidence{Seen: tracker}, 300, 600)
}

func TestOutageDuringAnUpgradeHasOneBeginning(t *testing.T) {
	for missing, want := range map[int]ledger.Outage{103: {From: at(100), Dated: true}, 400: {From: at(400)}} {
		s, tracker := withOutage(ledger.Outage{From: at(50), Noticed: at(600), Cause: ledger.FreedByReboot})
		s.Level = ledger.MinLevel
		tracker.Observe("a", lastalive.HelperHeartbeat, listing("1", 100, "v"))
		tracker.Observe("a", lastalive.HelperHeartbeat, listing("1", missing))
		tracker.ObserveActivity("a", "1", at(599))
		e := Evidence{Seen: tracker, MasterSince: at(1)}
		apply(t, s, CorrectStartTimes(s, e, at(601)))
		o := s.VMs["v"].Outages[0]
		if !o.From.Equal(want.From) || o.Dated != want.Dated || !o.LastRan.IsZero() || len(CorrectStartTimes(s, e, at(602))) > 0 {
			t.Errorf("missing at %d: %+v, want %+v and no further change", missing, o, want)
		}
	}
}

func TestOutageSaysWhetherItWaitedForAMaster(t *testing.T) {
	for masterBack, want := range map[int]bool{50: false, 590: true, 700: false} {
		s, tracker := withOutage(ledger.Outage{LastRan: at(100), From: at(101), Noticed: at(600), Until: at(610), To: "b", Cause: ledger.FreedByReboot})
		apply(t, s, CorrectStartTimes(s, Evidence{Seen: tracker, MasterSince: at(590), ClusterSince: at(masterBack)}, at(710)))
		if got := s.VMs["v"].Outages[0].NoMaster; got != want {
			t.Errorf("a master again at %d: got %t", masterBack, got)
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
		if p := tracker.VMStopPeriod("a", "1", "v", at(190), at(200)); !p.LastSeen.Equal(want) {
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
		lastRan, from       int
	}{
		"heartbeats show the crash": {delayed, append(seen{listing("1", 105, "v")}, withoutVMs(106, 122)...), 105, 106},
		"without a store":           {delayed, nil, 100, 122},
		"two delayed reports":       {seen{delayed[0], delayed[1], delayed[1], delayed[2]}, nil, 100, 122},
		"it crashes only later":     {seen{delayed[0], delayed[1], listing("1", 121, "v"), delayed[2]}, nil, 121, 122},
	} {
		t.Run(name, func(t *testing.T) {
			s, tracker := withOutage(ledger.Outage{From: at(122), Noticed: at(122), Cause: ledger.FreedByGone})
			for _, l := range tt.reports {
				tracker.Observe("a", lastalive.Report, l)
			}
			for _, l := range tt.heartbeats {
				tracker.Observe("a", lastalive.AgentHeartbeat, l)
			}
			wantBeginnings(t, s, Evidence{Seen: tracker}, tt.lastRan, tt.from)
		})
	}
}
