package leasekeeper

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/daemon/lease"
)

const (
	second = time.Second
	term   = 10 * second
)

// host is an agent with a helper, one store and a master.
type host struct {
	now    time.Duration
	state  *lease.State
	keeper Keeper
	in     Input

	helperDown, storeDown, masterDown bool
}

func newHost() *host {
	return &host{
		now: 100 * second, state: &lease.State{},
		in: Input{Term: term, Interval: second, Wrote: map[string]time.Duration{}, Answer: peer.LeaseAnswer{MayBegin: true}},
	}
}

// run takes one step in each second, and returns the last report.
func (h *host) run(d time.Duration) (report peer.LeaseReport) {
	for end := h.now + d; h.now < end; {
		h.now += second
		if !h.helperDown {
			h.state.RecordHelper(h.now)
		}
		if !h.storeDown && !h.state.Closed(h.now) {
			h.in.Wrote["nas"] = h.now
			h.state.NextHeartbeat(h.now).RecordWrite(h.now, "nas")
		}
		if report = h.keeper.Step(h.now, h.state, h.in); !h.masterDown {
			h.answer(report)
		}
	}
	return report
}

func (h *host) answer(report peer.LeaseReport) {
	a := &h.in.Answer
	if report.End > a.Ended {
		a.Ended, a.Held = report.End, haven.Lease{}
	} else if report.Declare.Serial > a.Ended {
		a.Held = report.Declare
	}
	h.in.AnsweredAt = h.now
	h.state.RecordAnswer(h.now, h.now)
	h.state.RecordEnd(a.Ended)
}

func newHostWithLease(t *testing.T) *host {
	t.Helper()
	h := newHost()
	h.run(5 * second)
	h.wantLease(t, 1)
	return h
}

// wantLease checks which lease the ledger has and the kernel enforces; 0 stands for none.
func (h *host) wantLease(t *testing.T, serial uint64) {
	t.Helper()
	if held := h.in.Answer.Held.Serial; held != serial || h.state.InForce() != (serial != 0) {
		t.Fatalf("the ledger has lease %d and the deadline is %s, want lease %d", held, h.state.Deadline(), serial)
	}
}

func TestLeaseIsInForceAndOnTheStoresBeforeItIsDeclared(t *testing.T) {
	h := newHost()
	if report := h.run(3 * second); report.Declare.Exists() || !h.state.InForce() {
		t.Fatalf("report %+v with the deadline %s", report, h.state.Deadline())
	}
	want := haven.Lease{Serial: 1, Term: term, Stores: []string{"nas"}}
	if report := h.run(second); !report.Declare.Equal(want) {
		t.Fatalf("report %+v, want %+v", report, want)
	}
}

func TestObstacleEndsTheLeaseUntilItIsGone(t *testing.T) {
	for why, set := range map[string]func(*host, bool){
		"its clock": func(h *host, on bool) { h.in.Obstacle = map[bool]string{true: "its clock"}[on] },
		"disarmed":  func(h *host, on bool) { h.in.Answer.WhyNot = map[bool]string{true: "disarmed"}[on] },
		"is off":    func(h *host, on bool) { h.in.Term = map[bool]time.Duration{false: term}[on] },
		"helper":    func(h *host, on bool) { h.helperDown = on },
	} {
		t.Run(why, func(t *testing.T) {
			h := newHostWithLease(t)
			set(h, true)
			if report := h.run(time.Minute); !strings.Contains(report.WhyNot, why) {
				t.Errorf("the reason is %q", report.WhyNot)
			}
			h.wantLease(t, 0)
			set(h, false)
			h.run(5 * second)
			h.wantLease(t, 2)
		})
	}
}

func TestLeaseOutlastsAStallOfTheWholeHost(t *testing.T) {
	h := newHostWithLease(t)
	h.now += 6 * second
	h.helperDown = true // The agent is the first to run again.
	h.run(second)
	h.helperDown = false
	h.run(time.Minute)
	h.wantLease(t, 1)
}

func TestStallsDoNotHideADeadHelper(t *testing.T) {
	h := newHostWithLease(t)
	h.helperDown = true
	for range 3 {
		h.now += 6 * second
		h.run(second)
	}
	h.wantLease(t, 0)
}

func TestLeaseOutlastsARebootOfTheStore(t *testing.T) {
	h := newHostWithLease(t)
	h.storeDown = true
	h.run(5 * time.Minute)
	if h.wantLease(t, 1); h.state.Closed(h.now) {
		t.Error("the gate is closed although the master answers")
	}
}

func TestGateOpensOnlyThroughTheLedgerAfterAnOutage(t *testing.T) {
	h := newHostWithLease(t)
	h.storeDown, h.masterDown = true, true
	h.run(time.Minute)
	h.storeDown = false
	if report := h.run(time.Minute); report.End != 1 || report.Declare.Exists() || !h.state.Closed(h.now) {
		t.Fatalf("report %+v with the deadline %s", report, h.state.Deadline())
	}
	h.masterDown = false
	h.run(second)
	h.wantLease(t, 0)
	h.run(5 * second)
	h.wantLease(t, 2)
}

// A heartbeat that holds a new lease would replace the withdrawal, while the ledger still has the old one.
func TestNoLeaseBeginsUntilTheLedgerHasEndedTheLast(t *testing.T) {
	for name, declared := range map[string]bool{"declared": true, "declaration under way": false} {
		t.Run(name, func(t *testing.T) {
			h := newHostWithLease(t)
			if h.masterDown = true; !declared {
				h.in.Answer.Held = haven.Lease{}
			}
			h.state.Withdraw(1)
			if report := h.run(2 * second); report.End != 1 || h.state.InForce() {
				t.Fatalf("report %+v with the deadline %s", report, h.state.Deadline())
			}
		})
	}
}

func TestNoLeaseBeginsWithoutARecentPermission(t *testing.T) {
	for name, change := range map[string]func(*host){
		"new master": func(h *host) { h.in.Answer.MayBegin = false },
		"no master":  func(h *host) { h.masterDown = true },
		"no store":   func(h *host) { h.storeDown = true },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost()
			change(h)
			h.run(5 * second)
			h.wantLease(t, 0)
		})
	}
}

func TestChangeReplacesTheLease(t *testing.T) {
	for name, change := range map[string]func(*host){
		"new agent process": func(h *host) { h.keeper = Keeper{} },
		"lost state":        func(h *host) { h.keeper, h.state = Keeper{}, &lease.State{} },
		"longer term":       func(h *host) { h.in.Term = 2 * term },
		"another store":     func(h *host) { h.in.Wrote["san"] = h.now },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHostWithLease(t)
			change(h)
			h.run(6 * second)
			h.wantLease(t, 2)
		})
	}
}

func TestStoreThatFailsLeavesTheLease(t *testing.T) {
	h := newHostWithLease(t)
	h.in.Wrote["san"] = h.now
	h.run(2 * term)
	if stores := h.in.Answer.Held.Stores; !slices.Equal(stores, []string{"nas"}) {
		t.Errorf("the lease lists %v", stores)
	}
}
