package gueststatus

import (
	"time"

	"github.com/haven-ha/haven"
)

const (
	guestMAC = "52:54:00:00:00:01"
	clientVM = "52:54:00:00:00:02"
	router   = "02:00:00:00:00:01"
	laptop   = "02:00:00:00:00:02"
)

var (
	br0 = haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}
	v4  = Path{Network: br0, Family: IPv4}
	v6  = Path{Network: br0, Family: IPv6}
)

// testingT is what *testing.T and *rapid.T have in common.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
}

// host steps the tracker of a guest with one interface, and plays a master that stores what it reports.
type host struct {
	t       testingT
	tracker *Tracker
	now     time.Time
	record  Record
	// watching is set once the observer has opened its watch, which takes one sample.
	watching bool

	report Report
	// commits counts the changes of the ledger's baseline, and alarms the times that the guest began not to work.
	commits int
	alarms  int
}

// newHost returns a host on which a user has just started a protected VM.
func newHost(t testingT) *host {
	return &host{t: t, tracker: NewTracker("vm", false), now: time.Unix(1e9, 0), record: Record{Epoch: 1}}
}

// busyHost returns a host whose guest has had the given traffic for ten minutes.
func busyHost(t testingT, traffic ...event) *host {
	t.Helper()
	h := newHost(t)
	h.run(10*time.Minute, traffic...)
	if !h.record.Baseline.InUse() {
		t.Fatalf("the guest is not in use: %+v", h.report)
	}
	h.commits = 0
	return h
}

// event changes the input of a sample. at is the time at which that sample ends, since the events began.
type event func(at time.Duration, in *Input)

func (h *host) step(at time.Duration, events []event) {
	h.now = h.now.Add(SampleInterval)
	in := Input{Record: h.record, Sample: Sample{
		QEMUAnswers: haven.Yes, InterfacesKnown: true,
		Interfaces: []Interface{{MAC: guestMAC, Network: br0, Attached: haven.Yes, Watched: h.watching}},
	}}
	h.watching = true
	for _, e := range events {
		e(at, &in)
	}
	before := h.report
	h.report = h.tracker.Step(h.now, in)
	if h.report.Status.State == NotWorking && before.Status.State != NotWorking {
		h.alarms++
	}
	if in.NoMaster || h.report.Epoch != h.record.Epoch {
		return
	}
	if b := h.report.Baseline; b != nil && !b.Equal(h.record.Baseline) {
		h.record.Baseline = *b
		h.commits++
	}
	h.record.Outcome = Outcome{Result: h.report.Result, Detail: h.report.ResultDetail, Path: h.report.ResultPath}
}

// run plays events for a time.
func (h *host) run(d time.Duration, events ...event) {
	for at := SampleInterval; at <= d; at += SampleInterval {
		h.step(at, events)
	}
}

// until plays events until a condition holds, and returns how long that took.
func (h *host) until(done func(Report) bool, events ...event) time.Duration {
	h.t.Helper()
	for at := SampleInterval; at <= time.Hour; at += SampleInterval {
		h.step(at, events)
		if done(h.report) {
			return at
		}
	}
	h.t.Fatalf("still waiting after an hour: %+v", h.report)
	return 0
}

func alarm(r Report) bool   { return r.Status.State == NotWorking }
func noAlarm(r Report) bool { return !alarm(r) }
func decided(r Report) bool { return r.Result != "" }

// move brings the VM to another host.
func (h *host) move(how Move) {
	h.tracker = NewTracker("vm", false)
	h.watching = false
	h.report = Report{}
	h.record = Record{Epoch: h.record.Epoch + 1, Baseline: h.record.Baseline, Move: how}
}

func (h *host) restartAgent() {
	h.tracker = NewTracker("vm", true)
	h.watching = false
}

func (h *host) wantStatus(state State, reason Reason) {
	h.t.Helper()
	got := h.report.Status
	if got.State != state || got.Reason != reason || (got.Detail == "") != (state == Working) {
		h.t.Fatalf("the status is %+v, want %s %s", got, state.Label(), reason)
	}
}

func (h *host) wantResult(result Result, path Path) {
	h.t.Helper()
	if h.report.Result != result || h.report.ResultPath != path {
		h.t.Fatalf("the result is %q on %v (%s), want %q on %v", h.report.Result, h.report.ResultPath, h.report.ResultDetail, result, path)
	}
}

func (h *host) wantAlarms(n int) {
	h.t.Helper()
	if h.alarms != n {
		h.t.Fatalf("%d alarms, want %d; the status is %+v", h.alarms, n, h.report.Status)
	}
}

// wantGap checks the ledger's only flow. A gap of 0 means that there is none.
func (h *host) wantGap(gap time.Duration) {
	h.t.Helper()
	flows := h.record.Baseline.Flows
	if gap == 0 && len(flows) == 0 {
		return
	}
	if len(flows) != 1 || flows[0].Gap != gap {
		h.t.Fatalf("the ledger has the flows %+v, want the gap %v", flows, gap)
	}
}

func wantBetween(t testingT, what string, got, low, high time.Duration) {
	t.Helper()
	if got < low || got > high {
		t.Fatalf("%s took %v, want %v to %v", what, got, low, high)
	}
}

// frames is an event on the guest's first interface.
func frames(change func(*Traffic)) event {
	return func(_ time.Duration, in *Input) { change(&in.Sample.Interfaces[0].Traffic) }
}

func receives(family Family, from string) event {
	return frames(func(t *Traffic) { t.ReceivedFrom = append(t.ReceivedFrom, Peer{Family: family, MAC: from}) })
}

func sendsTo(family Family, to string) event {
	return frames(func(t *Traffic) {
		t.Sent = true
		t.SentTo = append(t.SentTo, Peer{Family: family, MAC: to})
	})
}

func talks(family Family, with string) event {
	return all(receives(family, with), sendsTo(family, with))
}

var (
	pinged     = talks(IPv4, router)
	syslog     = sendsTo(IPv4, router)
	broadcasts = frames(func(t *Traffic) { t.Sent = true })
	sendsARP   = frames(func(t *Traffic) { t.Sent, t.SentARP = true, true })
)

func resets(_ time.Duration, in *Input)      { in.Sample.Resets = 1 }
func hangs(_ time.Duration, in *Input)       { in.Sample.QEMUAnswers = haven.No }
func paused(_ time.Duration, in *Input)      { in.Activity = Paused }
func migrates(_ time.Duration, in *Input)    { in.Activity = Migrates }
func noMaster(_ time.Duration, in *Input)    { in.NoMaster = true }
func noSample(_ time.Duration, in *Input)    { in.Sample = Sample{} }
func noInterface(_ time.Duration, in *Input) { in.Sample.Interfaces = nil }
func unwatched(_ time.Duration, in *Input)   { in.Sample.Interfaces[0].Watched = false }
func noRecord(_ time.Duration, in *Input)    { in.Record = Record{} }
func networkDown(_ time.Duration, in *Input) { in.Record.NetworkDown = true }
func exempt(_ time.Duration, in *Input)      { in.Record.Exempt = true }

func clientAbsent(_ time.Duration, in *Input) { in.AbsentSenders = map[string]Absence{clientVM: Gone} }

func clientRestartsFor(d time.Duration) event {
	restarting := func(_ time.Duration, in *Input) { in.AbsentSenders = map[string]Absence{clientVM: Returning} }
	return when(func(at time.Duration) bool { return at <= d }, restarting)
}

func detached(_ time.Duration, in *Input) {
	i := &in.Sample.Interfaces[0]
	i.Attached = haven.No
	i.Problem = "its interface vnet3 is not a port of bridge br0"
	i.Fix = "ip link set vnet3 master br0"
}

func all(events ...event) event {
	return when(func(time.Duration) bool { return true }, events...)
}

func when(happens func(at time.Duration) bool, events ...event) event {
	return func(at time.Duration, in *Input) {
		if !happens(at) {
			return
		}
		for _, e := range events {
			e(at, in)
		}
	}
}

// every plays events in each sample that contains a multiple of the period.
func every(period time.Duration, events ...event) event {
	return when(func(at time.Duration) bool { return at%period < SampleInterval }, events...)
}

// bursts plays events for a time at the beginning of each period.
func bursts(length, period time.Duration, events ...event) event {
	return when(func(at time.Duration) bool { return (at-SampleInterval)%period < length }, events...)
}

// atSeconds plays events in the samples that contain the given moments.
func atSeconds(seconds []int, events ...event) event {
	return when(func(at time.Duration) bool {
		for _, s := range seconds {
			ago := at - time.Duration(s)*time.Second
			if ago >= 0 && ago < SampleInterval {
				return true
			}
		}
		return false
	}, events...)
}

func after(d time.Duration, events ...event) event {
	return when(func(at time.Duration) bool { return at > d }, events...)
}
