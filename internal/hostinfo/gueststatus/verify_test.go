package gueststatus

import (
	"strings"
	"testing"
	"time"
)

func TestVerification(t *testing.T) {
	const second, minute = time.Second, time.Minute
	dualStack := all(pinged, talks(IPv6, router))
	boots := atSeconds([]int{20, 25}, broadcasts)
	onHost := func(_ time.Duration, in *Input) { in.Sample.Interfaces[0].HostMACs = []string{laptop} }
	bootsFast := func(at time.Duration, in *Input) { in.Sample.Interfaces[0].SentEarlier = at == SampleInterval }
	for _, tc := range []struct {
		name   string
		before event
		move   Move
		after  event

		result Result
		path   Path
		// at is the time from the arrival to the result. detail is a part of its explanation.
		at     time.Duration
		detail string
	}{
		{"a busy guest migrates", pinged, Migrated, pinged, ResultWorks, Path{}, 10 * second, "as before"},
		{"it is cut off", pinged, Migrated, all(), ResultCutOff, v4, 35 * second, "IPv4 traffic that it used to get on bridge br0"},
		{"only ARP passes", pinged, Migrated, sendsARP, ResultCutOff, v4, 35 * second, "since its migration"},
		{"only IPv6 passes", dualStack, Migrated, talks(IPv6, router), ResultCutOff, v4, 35 * second, "IPv4"},
		{"only IPv4 passes", dualStack, Migrated, pinged, ResultCutOff, v6, 35 * second, "IPv6"},
		{"another client reaches it", pinged, Migrated, talks(IPv4, laptop), ResultWorks, Path{}, 10 * second, "as before"},
		{"a check each minute returns", every(minute, pinged), Migrated, every(minute, pinged), ResultWorks, Path{}, minute, "as before"},
		{"a check each minute does not", every(minute, pinged), Migrated, all(), ResultCutOff, v4, 200 * second, "IPv4"},
		{"it freezes", pinged, Migrated, atSeconds([]int{10, 15}, receives(IPv4, router)), ResultFails, Path{}, 45 * second, "frozen"},
		{"it only receives", pinged, Migrated, receives(IPv4, router), ResultCannotTell, Path{}, 125 * second, "sent nothing"},
		{
			"it only answers ARP", pinged, Migrated, all(receives(IPv4, router), every(30*second, sendsARP)),
			ResultWorks,
			Path{},
			30 * second, "as before",
		},
		{"a quiet guest migrates", boots, Migrated, all(), ResultCannotTell, Path{}, 5 * second, "no steady traffic"},
		{"a quiet guest is detached", boots, Migrated, detached, ResultCutOff, Path{Network: br0}, 15 * second, "vnet3"},
		{"its client is a neighbour or down", talks(IPv4, clientVM), Migrated, clientAbsent, ResultCannotTell, Path{}, 35 * second, "VMs that"},
		{"its client is its new host", talks(IPv4, laptop), Migrated, onHost, ResultCannotTell, Path{}, 35 * second, "its new host"},
		{"an absent client returns", talks(IPv4, clientVM), Migrated, all(clientAbsent, after(20*second, pinged)), ResultWorks, Path{}, 25 * second, ""},
		{"one flow is not expected", all(pinged, talks(IPv6, clientVM)), Migrated, all(pinged, clientAbsent), ResultWorks, Path{}, 10 * second, ""},
		{"its link is set to down", pinged, Migrated, noInterface, ResultCannotTell, Path{}, 5 * second, "links are down"},
		{"its frames cannot be seen", pinged, Migrated, unwatched, ResultCannotTell, Path{}, 2 * minute, "cannot see the frames"},
		{"it is never sampled", pinged, Restarted, noSample, ResultCannotTell, Path{}, 2 * minute, "no recent observation"},
		{"it is exempt", pinged, Migrated, exempt, ResultCannotTell, Path{}, 5 * second, "ignore"},
		{"its QEMU hangs", pinged, Migrated, hangs, ResultFails, Path{}, 20 * second, "QEMU"},
		{
			"it reboots on arrival", pinged, Migrated, all(atSeconds([]int{10}, resets), after(3*minute, pinged)),
			ResultWorks,
			Path{},
			185 * second, "as before",
		},

		{"a busy guest restarts", pinged, Restarted, all(boots, after(40*second, pinged)), ResultWorks, Path{}, 45 * second, "as before"},
		{"its services take 95 s", pinged, Restarted, all(boots, after(110*second, pinged)), ResultWorks, Path{}, 115 * second, "as before"},
		{"its firmware takes 9 min", pinged, Restarted, after(9*minute, pinged), ResultWorks, Path{}, 545 * second, "as before"},
		{"it boots and is cut off", pinged, Restarted, boots, ResultCutOff, v4, 2 * minute, "since its restart"},
		{
			"its client restarts too, and returns", talks(IPv4, clientVM), Restarted,
			all(boots, clientRestartsFor(4*minute), after(4*minute+20*second, talks(IPv4, clientVM))),
			ResultWorks,
			Path{},
			265 * second, "as before",
		},
		{"its client has booted in vain", talks(IPv4, clientVM), Restarted, all(boots, clientRestartsFor(minute)), ResultCutOff, v4, 2 * minute, "restart"},
		{"its client boots later, in vain", talks(IPv4, clientVM), Restarted, all(boots, clientRestartsFor(4*minute)), ResultCutOff, v4, 270 * second, "restart"},
		{"its client finds no host", talks(IPv4, clientVM), Restarted, all(boots, clientRestartsFor(time.Hour)), ResultCannotTell, Path{}, 610 * second, "VMs that"},
		{"it never sends", pinged, Restarted, all(), ResultFails, Path{}, 605 * second, "firmware"},
		{"it never sends, and is pinged", pinged, Restarted, receives(IPv4, router), ResultFails, Path{}, 605 * second, "firmware"},
		{"it resets each minute", pinged, Restarted, all(every(minute, resets), every(20*second, broadcasts)), ResultFails, Path{}, 5 * minute, "resetting"},
		{"a quiet guest restarts", boots, Restarted, boots, ResultCannotTell, Path{}, 20 * second, "no steady traffic"},
		{"a quiet guest never sends", boots, Restarted, all(), ResultFails, Path{}, 605 * second, "firmware"},
		{"a quiet guest boots unwatched", boots, Restarted, all(boots, atSeconds([]int{20, 25}, unwatched)), ResultCannotTell, Path{}, 615 * second, "10 min"},
		{"a quiet guest boots before the first sample", boots, Restarted, bootsFast, ResultCannotTell, Path{}, 605 * second, "10 min"},
		{"a guest that has never sent restarts", all(), Restarted, all(), ResultCannotTell, Path{}, 5 * second, "no steady traffic"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := newHost(t)
			h.run(10*minute, tc.before)
			h.commits = 0
			h.move(tc.move)
			wantBetween(t, "the result", h.until(decided, tc.after), tc.at, tc.at)
			h.wantResult(tc.result, tc.path)
			if !strings.Contains(h.report.ResultDetail, tc.detail) {
				t.Errorf("the detail is %q, want %q in it", h.report.ResultDetail, tc.detail)
			}
			if tc.result.isFinal() {
				h.wantAlarms(0)
				return
			}
			if h.alarms != 1 || h.report.Status.Path != tc.path || h.commits != 0 {
				t.Errorf("%d alarms and %d commits, with the status %+v", h.alarms, h.commits, h.report.Status)
			}
		})
	}
}

func TestGuestThatHasGoneQuietMovesWithoutAnAlarm(t *testing.T) {
	h := busyHost(t, pinged)
	h.run(30 * time.Second)
	h.move(Migrated)
	h.run(time.Hour)
	h.wantResult(ResultCannotTell, Path{})
	h.wantAlarms(0)
}

// The host fails after the traffic has stopped, and before the guest's attempts have shown why.
func TestGuestThatWasJustCutOffIsReportedAfterARestart(t *testing.T) {
	h := busyHost(t, pinged)
	h.run(35 * time.Second)
	h.move(Restarted)
	h.run(25 * time.Second)
	wantBetween(t, "the alarm", h.until(alarm, every(50*time.Second, syslog)), time.Minute, 4*time.Minute)
	h.wantStatus(NotWorking, CutOff)
	h.run(SampleInterval, pinged)
	h.wantStatus(Working, "")
}

// cutOffHost returns a host on which a busy guest is cut off after its migration.
func cutOffHost(t *testing.T) *host {
	t.Helper()
	h := busyHost(t, talks(IPv4, clientVM))
	h.move(Migrated)
	h.until(decided)
	h.wantResult(ResultCutOff, v4)
	return h
}

func TestCutOffLastsUntilTrafficOfItsPathArrives(t *testing.T) {
	h := cutOffHost(t)
	for _, meanwhile := range []event{all(), talks(IPv6, router), clientAbsent, noMaster, migrates} {
		h.run(time.Hour, meanwhile)
		h.wantStatus(NotWorking, CutOff)
		h.wantResult(ResultCutOff, v4)
	}
	h.restartAgent()
	h.run(SampleInterval)
	h.wantStatus(NotWorking, CutOff)
	h.wantAlarms(1)

	for _, unknown := range []event{paused, noSample, unwatched} {
		h.run(time.Hour, unknown)
		h.wantStatus(Unknown, "")
		h.wantResult(ResultCutOff, v4)
	}
	h.wantGap(10 * time.Second)

	h.run(SampleInterval, talks(IPv4, laptop))
	h.wantStatus(Working, "")
	h.wantResult(ResultWorks, Path{})
	h.run(time.Hour)
	h.wantStatus(Unknown, "")
	h.wantResult(ResultWorks, Path{})
	h.wantGap(0)
}

func TestCutOffEndsWhenThereIsNothingToWatch(t *testing.T) {
	for name, change := range map[string]event{"ignore": exempt, "link down": noInterface} {
		t.Run(name, func(t *testing.T) {
			h := cutOffHost(t)
			h.run(SampleInterval, change)
			h.wantStatus(Unknown, "")
			h.wantResult(ResultCannotTell, Path{})
		})
	}
}

func TestQuietGuestThatIsAttachedAgainNeedsNoTraffic(t *testing.T) {
	h := newHost(t)
	h.move(Migrated)
	h.until(decided, detached)
	h.restartAgent()
	h.run(time.Minute, detached)
	h.wantResult(ResultCutOff, Path{Network: br0})
	h.run(SampleInterval)
	h.wantStatus(Unknown, "")
	h.wantResult(ResultCannotTell, Path{})
}

func TestGuestThatSendsNothingIsNeverCutOff(t *testing.T) {
	for _, tc := range []struct {
		name   string
		then   event
		result Result
	}{
		{"it boots", pinged, ResultWorks},
		{"it boots, and its clients have given up", broadcasts, ResultCannotTell},
		{"it is detached", detached, ResultFails},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := busyHost(t, pinged)
			h.move(Restarted)
			h.run(time.Hour)
			h.wantStatus(NotWorking, SendsNone)
			h.restartAgent()
			h.run(SampleInterval)
			h.wantStatus(NotWorking, SendsNone)
			h.run(time.Hour, tc.then)
			h.wantResult(tc.result, Path{})
		})
	}
}

func TestQuietGuestThatBootsWhileTheAgentIsDownRaisesNoAlarm(t *testing.T) {
	h := newHost(t)
	h.run(time.Minute, broadcasts)
	h.move(Restarted)
	h.restartAgent()
	h.run(time.Hour)
	h.wantResult(ResultCannotTell, Path{})
	h.wantAlarms(0)
}

func TestWhatIsSeenBeforeTheLedgerKnowsOfTheArrivalCounts(t *testing.T) {
	for name, tc := range map[string]struct {
		early  event
		result Result
		path   Path
	}{
		"one packet": {atSeconds([]int{10}, pinged), ResultWorks, Path{}},
		"silence":    {all(), ResultCutOff, v4},
	} {
		t.Run(name, func(t *testing.T) {
			h := busyHost(t, pinged)
			h.move(Migrated)
			h.run(35*time.Second, tc.early, noRecord)
			if h.report.Baseline != nil || h.report.Epoch != 0 {
				t.Errorf("without a record, the report is %+v", h.report)
			}
			h.run(SampleInterval)
			h.wantResult(tc.result, tc.path)
			h.wantGap(10 * time.Second)
		})
	}
}

func TestRestartBetweenTwoSamplesForgetsTheTraffic(t *testing.T) {
	h := busyHost(t, pinged)
	h.record = Record{Epoch: 2, Baseline: h.record.Baseline, Move: Restarted}
	h.watching = false
	h.run(time.Minute)
	h.wantStatus(Unknown, "")
	h.wantResult("", Path{})
	h.until(decided, pinged)
	h.wantResult(ResultWorks, Path{})
}

func TestGuestIsWatchedInPlaceRightAfterItsVerification(t *testing.T) {
	for _, how := range []Move{Migrated, Restarted} {
		h := busyHost(t, pinged)
		h.move(how)
		h.until(decided, pinged)
		wantBetween(t, "the alarm", h.until(alarm, syslog), time.Minute, 80*time.Second)
		h.wantResult(ResultWorks, Path{})
	}
}

func TestOnePingEndsAFalseAlarmOfAGuestThatAlsoLogs(t *testing.T) {
	h := busyHost(t, pinged, syslog)
	h.move(Migrated)
	h.until(alarm, syslog)
	h.run(time.Hour, syslog, atSeconds([]int{10}, talks(IPv4, laptop)))
	h.wantStatus(Unknown, "")
	h.wantAlarms(1)
}

func TestBaselineOutlastsTheTimeBetweenDHCPAndTheServices(t *testing.T) {
	h := busyHost(t, pinged)
	h.move(Restarted)
	h.run(time.Hour, atSeconds([]int{20}, pinged), after(110*time.Second, pinged))
	h.wantResult(ResultWorks, Path{})
	if h.commits != 0 {
		t.Errorf("the baseline has changed %d times, to %+v", h.commits, h.record.Baseline)
	}

	h.move(Restarted)
	h.run(2*time.Minute+SampleInterval, atSeconds([]int{20}, pinged))
	h.wantGap(0)
}

func TestGuestThatFreezesInItsMigrationFailsUntilItSends(t *testing.T) {
	h := busyHost(t, pinged)
	h.move(Migrated)
	h.until(decided, atSeconds([]int{10}, receives(IPv4, router)))
	h.run(time.Hour, receives(IPv4, laptop))
	h.wantStatus(NotWorking, SendsNone)
	h.restartAgent()
	h.run(time.Hour)
	h.wantStatus(NotWorking, SendsNone)
	h.wantResult(ResultFails, Path{})
	h.wantAlarms(1)

	h.run(SampleInterval, pinged)
	h.wantStatus(Working, "")
	h.wantResult(ResultWorks, Path{})
}

func TestRestartedGuestHasBootedAfterItsAllowance(t *testing.T) {
	h := busyHost(t, pinged)
	h.move(Restarted)
	booted := func(r Report) bool { return r.Booted }
	h.run(5 * time.Minute)
	if booted(h.report) {
		t.Fatal("a guest that has sent nothing has booted")
	}
	wantBetween(t, "the boot", h.until(booted, broadcasts), 100*time.Second, 105*time.Second)

	h.restartAgent()
	wantBetween(t, "the boot for a new agent", h.until(booted, broadcasts), 0, 2*SampleInterval)
}
