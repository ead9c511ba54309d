package gueststatus

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestStatusOfAGuestInPlace(t *testing.T) {
	for _, tc := range []struct {
		name   string
		events event
		state  State
		reason Reason
	}{
		{"busy", pinged, Working, ""},
		{"checked once a minute", every(time.Minute, pinged), Working, ""},
		{"quiet", all(), Unknown, ""},
		{"sends only broadcasts", broadcasts, Unknown, ""},
		{"sends and never gets an answer", all(syslog, every(30*time.Second, sendsARP)), Unknown, ""},
		{"receives and never sends", receives(IPv4, router), Unknown, ""},
		{"has no interface", noInterface, Unknown, ""},
		{"has only an interface that shows no frames", all(pinged, unwatched), Unknown, ""},
		{"is missing from the samples", noSample, Unknown, ""},
		{"paused", all(pinged, paused), Unknown, ""},
		{"paused and detached", all(detached, paused), Unknown, ""},
		{"exempt", all(detached, hangs, exempt), Unknown, ""},
		{"migrates", all(pinged, migrates), Working, ""},
		{"QEMU hangs", hangs, NotWorking, QEMUHangs},
		{"QEMU hangs, and its interfaces cannot be listed", all(noSample, hangs), NotWorking, QEMUHangs},
		{"QEMU is slow now and then", all(pinged, bursts(10*time.Second, 15*time.Second, hangs)), Working, ""},
		{"detached", detached, NotWorking, Detached},
		{"detached for single samples", all(pinged, every(10*time.Second, detached)), Working, ""},
		{"resets every few seconds", resets, NotWorking, Resets},
		{"resets every two minutes, and is pinged", all(pinged, every(2*time.Minute, resets)), NotWorking, Resets},
		{"reboots three times for an update", all(pinged, atSeconds([]int{60, 100, 160}, resets)), Working, ""},
		{"is rebooted by an operator each minute", all(pinged, every(time.Minute, askedToReboot, resets)), Working, ""},
		{"keeps resetting after an operator's reboot", all(atSeconds([]int{60}, askedToReboot), resets), NotWorking, Resets},
		{"reboots every four minutes", all(pinged, every(4*time.Minute, resets)), Working, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := newHost(t)
			h.run(30*time.Minute, tc.events)
			h.wantStatus(tc.state, tc.reason)
			if tc.state == NotWorking {
				h.wantAlarms(1)
			} else {
				h.wantAlarms(0)
			}
		})
	}
}

func TestFaultsBeginAndEnd(t *testing.T) {
	for _, tc := range []struct {
		name         string
		fault        event
		begins, ends time.Duration
	}{
		{"QEMU hangs", hangs, 15 * time.Second, 5 * time.Second},
		{"detached", detached, 10 * time.Second, 5 * time.Second},
		{"reset loop", resets, 25 * time.Second, 5 * time.Minute},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := busyHost(t, pinged)
			wantBetween(t, "the alarm", h.until(alarm, tc.fault), tc.begins, tc.begins)
			h.run(time.Hour, tc.fault)
			wantBetween(t, "its end", h.until(noAlarm, pinged), tc.ends, tc.ends)
			h.wantStatus(Working, "")
			h.wantAlarms(1)
			if h.commits != 0 {
				t.Errorf("the baseline has changed to %+v", h.record.Baseline)
			}
		})
	}
}

func TestDetachedGuestHasTheObserversAdvice(t *testing.T) {
	h := newHost(t)
	h.until(alarm, detached)
	want := Status{
		State: NotWorking, Reason: Detached, Path: Path{Network: br0},
		Detail: "its interface vnet3 is not a port of bridge br0", Fix: "ip link set vnet3 master br0",
	}
	if h.report.Status != want {
		t.Errorf("got %+v, want %+v", h.report.Status, want)
	}
}

func TestMissingSamplesLeaveNoStaleStatus(t *testing.T) {
	for name, before := range map[string]event{
		"working": pinged, "hangs": hangs, "detached": detached, "resets": resets, "cut off": syslog,
	} {
		t.Run(name, func(t *testing.T) {
			h := busyHost(t, pinged)
			h.run(2*time.Minute, before)
			known := h.report.Status
			h.run(SampleInterval, noSample)
			if known.State == Unknown || h.report.Status != known {
				t.Fatalf("one missing sample has changed %+v to %+v", known, h.report.Status)
			}
			h.run(2*SampleInterval, noSample)
			h.wantStatus(Unknown, "")
		})
	}
}

func TestReachedListsPathsWithRecentTraffic(t *testing.T) {
	h := newHost(t)
	h.run(10*time.Second, talks(IPv6, laptop), pinged)
	if want := []Path{v4, v6}; !slices.Equal(h.report.Reached, want) {
		t.Errorf("got %v, want %v", h.report.Reached, want)
	}
	h.run(30*time.Second, pinged)
	if want := []Path{v4}; !slices.Equal(h.report.Reached, want) {
		t.Errorf("got %v, want %v", h.report.Reached, want)
	}
}

func TestTrafficThatStopsInPlace(t *testing.T) {
	// Linux retransmits after 0.2 s and doubles that. It probes its neighbour 5 s after a frame to a stale address.
	retransmissions := []int{1, 3, 6, 13, 26, 52, 104, 209, 329, 449, 569}
	probes := []int{33, 59, 111, 216, 336, 456, 576}
	for _, tc := range []struct {
		name          string
		before, after event
		// within is the time by which the guest is cut off on the path, or 0 if it never is.
		within time.Duration
		path   Path
	}{
		{"its client leaves", pinged, all(), 0, Path{}},
		{"its client leaves an open connection", pinged, all(atSeconds(retransmissions, syslog), atSeconds(probes, sendsARP)), 0, Path{}},
		{"TCP keep-alives go unanswered", pinged, every(75*time.Second, syslog), 0, Path{}},
		{"it reboots and finds no client", pinged, all(atSeconds([]int{5}, resets), after(time.Minute, sendsARP)), 0, Path{}},
		{"the VM that it polls stops", talks(IPv4, clientVM), all(sendsARP, clientAbsent), 0, Path{}},
		{"the VM that it polls boots slowly", talks(IPv4, clientVM), all(sendsARP, atSeconds([]int{20}, clientAbsent)), 0, Path{}},
		{"the VM that it polls fails over", talks(IPv4, clientVM), all(sendsARP, clientRestartsFor(time.Minute)), 0, Path{}},
		{"its IPv6 client leaves, and it sends ARP", talks(IPv6, router), sendsARP, 0, Path{}},
		{"it logs between checks 90 s apart", all(syslog, every(90*time.Second, pinged)), all(syslog, every(90*time.Second, pinged)), 0, Path{}},
		{"it keeps polling", pinged, syslog, 80 * time.Second, v4},
		{"a firewall passes only ARP, every 20 s", pinged, every(20*time.Second, sendsARP), 100 * time.Second, v4},
		{"a firewall passes only ARP, every 50 s", pinged, every(50*time.Second, sendsARP), 200 * time.Second, v4},
		{"a firewall stops a check each minute", every(time.Minute, pinged), every(time.Minute, sendsARP), 4 * time.Minute, v4},
		{"a firewall drops only IPv6", all(pinged, talks(IPv6, router)), all(pinged, sendsTo(IPv6, router)), 80 * time.Second, v6},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := busyHost(t, tc.before)
			if tc.within == 0 {
				h.run(time.Hour, tc.after)
				h.wantAlarms(0)
				return
			}
			wantBetween(t, "the alarm", h.until(alarm, tc.after), time.Minute, tc.within)
			h.run(time.Hour, tc.after)
			h.wantStatus(NotWorking, CutOff)
			h.wantAlarms(1)
			kept := slices.ContainsFunc(h.record.Baseline.Flows, func(f Flow) bool { return f.Path == tc.path })
			if h.report.Status.Path != tc.path || !kept {
				t.Errorf("cut off on %v with the baseline %+v, want %v in both", h.report.Status.Path, h.record.Baseline, tc.path)
			}
			h.run(SampleInterval, talks(tc.path.Family, laptop))
			h.wantStatus(Working, "")
		})
	}
}

func TestAlarmEndsWhenTheAttemptsStop(t *testing.T) {
	h := busyHost(t, pinged)
	h.until(alarm, syslog)
	wantBetween(t, "its end", h.until(noAlarm), givesUpAfter, givesUpAfter)
	h.wantStatus(Unknown, "")
	h.wantGap(0)

	h.run(time.Hour)
	h.until(alarm, syslog) // The guest is still cut off, and is not taken for one that always sends in vain.
}

func TestAlarmOutlastsARebootOfTheGuest(t *testing.T) {
	h := busyHost(t, pinged)
	h.until(alarm, syslog)
	h.run(10*time.Minute, atSeconds([]int{5}, resets), after(time.Minute, syslog))
	h.wantStatus(NotWorking, CutOff)
	h.wantAlarms(1)
}

func TestAlarmReturnsAfterARestartOfTheAgent(t *testing.T) {
	h := busyHost(t, pinged)
	h.until(alarm, syslog)
	h.restartAgent()
	wantBetween(t, "the alarm", h.until(alarm, syslog), time.Minute, 90*time.Second)
	h.wantGap(10 * time.Second)
}

func TestStartByHandRaisesNoAlarm(t *testing.T) {
	h := busyHost(t, pinged)
	h.move("")
	h.run(time.Hour, syslog, sendsARP)
	h.wantAlarms(0)
	h.wantGap(0)
}

func TestGuestThatSendsInVainAnywayIsExempt(t *testing.T) {
	h := newHost(t)
	h.run(2*time.Minute, syslog)
	for _, interruption := range []func(){func() {}, h.restartAgent, func() { h.move(Migrated) }} {
		interruption()
		h.run(10*time.Hour, syslog, pinged)
		h.run(14*time.Hour, syslog)
		h.wantAlarms(0)
		h.wantGap(0)
	}

	h.run(oneWayFor, pinged)
	h.until(alarm, syslog)
}

func TestOnePacketEndsAFalseAlarmPermanently(t *testing.T) {
	h := busyHost(t, pinged, syslog)
	h.run(24*time.Hour, syslog, every(1024*time.Second, pinged))
	h.wantAlarms(1)
	h.wantStatus(Unknown, "")
}

func TestTimeThatProvesNothingCountsAsNothing(t *testing.T) {
	stall := func(h *host) {
		for range 20 {
			h.now = h.now.Add(time.Minute)
			h.run(SampleInterval, syslog)
		}
	}
	during := func(e event) func(*host) {
		return func(h *host) { h.run(90*time.Second, syslog, e) }
	}
	for name, interruption := range map[string]func(*host){
		"paused": during(paused), "migrating": during(migrates), "unwatched": during(unwatched),
		"without samples": during(noSample), "without a master": during(noMaster), "stalled": stall,
	} {
		t.Run(name+" in place", func(t *testing.T) {
			h := busyHost(t, pinged)
			interruption(h)
			h.run(time.Minute, pinged)
			h.wantAlarms(0)
			if h.commits != 0 {
				t.Errorf("the baseline has changed %d times, to %+v", h.commits, h.record.Baseline)
			}
		})
		t.Run(name+" after a move", func(t *testing.T) {
			h := busyHost(t, pinged)
			h.move(Migrated)
			h.run(SampleInterval)
			interruption(h)
			wantBetween(t, "the result", h.until(decided), 30*time.Second, 35*time.Second)
			h.wantResult(ResultCutOff, v4)
		})
	}
}

func TestInterfacesAreTrackedApart(t *testing.T) {
	br1 := haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br1"}
	second := func(traffic Traffic) event {
		return func(_ time.Duration, in *Input) {
			i := Interface{MAC: "52:54:00:00:00:00", Network: br1, Attached: haven.Yes, Watched: true, Traffic: traffic}
			in.Sample.Interfaces = append(in.Sample.Interfaces, i)
		}
	}
	h := busyHost(t, pinged, second(Traffic{ReceivedFrom: []Peer{{Family: IPv4, MAC: laptop}}}))
	b := h.record.Baseline
	if !slices.Equal(b.MACs, []string{"52:54:00:00:00:00", guestMAC}) || len(b.Flows) != 2 || b.Flows[1].Path != v4 {
		t.Fatalf("the baseline is %+v", b)
	}
	h.move(Migrated)
	h.until(decided, pinged, second(Traffic{}))
	h.wantResult(ResultCutOff, Path{Network: br1, Family: IPv4})

	h.run(SampleInterval, pinged) // Its user unplugs the second interface.
	h.wantResult(ResultWorks, Path{})
}

func askedToReboot(_ time.Duration, in *Input) { in.RebootAsked = true }
