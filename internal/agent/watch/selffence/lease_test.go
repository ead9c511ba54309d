package selffence

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/obs"
)

// fakeGate is a kernel that accepts the filters unless it has a problem.
type fakeGate struct {
	state   *lease.State
	problem error
	missed  error
}

func (g *fakeGate) Find() (*lease.State, error) { return g.state, nil }

func (g *fakeGate) Enforce(context.Context, GatedVMs) (*lease.State, error) {
	return g.state, g.problem
}

func (g *fakeGate) Missed(GatedVMs) error { return g.missed }

func (g *fakeGate) Remove() error {
	g.state = nil
	return nil
}

// leasedHost is a host that holds lease 1, which expires 10 s from now.
type leasedHost struct {
	*Guard
	gate       *fakeGate
	state      *lease.State
	cfg        *config.Config
	now        time.Duration
	whyNoLease string
}

func newLeasedHost(t *testing.T) *leasedHost {
	t.Helper()
	h := &leasedHost{state: &lease.State{}, cfg: &config.Config{Fencing: config.Fencing{Lease: true}}, now: time.Minute}
	h.gate = &fakeGate{state: h.state}
	h.Guard = New(Deps{
		Boottime: func() time.Duration { return h.now }, Config: config.NewLive(h.cfg), Gate: h.gate,
		Log: slog.New(slog.DiscardHandler), Throttle: obs.NewThrottle(), ReportSoon: func() {},
		Protected: func() []haven.VMID { return []haven.VMID{"db"} }, WhyNoLease: func() string { return h.whyNoLease },
		Running: func() []haven.VMID { return []haven.VMID{"db"} }, WhyMountsForbidLease: func() string { return h.whyNoLease },
	})
	h.state.RecordHelper(h.now)
	h.Lease.checkGate(t.Context())
	h.Lease.RecordHeartbeat("nas", lease.Heartbeat{})
	h.Lease.RecordAck(h.now, peer.Ack{Lease: peer.LeaseAnswer{MayBegin: true}}, true)
	if h.Lease.Report().Declare.Serial != 1 || h.state.Deadline() != h.now+10*time.Second {
		t.Fatalf("report %+v with the deadline %s", h.Lease.Report(), h.state.Deadline())
	}
	return h
}

func TestOnlyAVerifiedCurrentMasterExtendsTheLease(t *testing.T) {
	for _, tt := range []struct {
		name     string
		ack      peer.Ack
		current  bool
		extended time.Duration
	}{
		{"verified a second before the answer", peer.Ack{LeadershipCheckAge: 1000}, true, 3 * time.Second},
		{"never verified", peer.Ack{LeadershipCheckAge: -1}, true, 0},
		{"superseded", peer.Ack{}, false, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newLeasedHost(t)
			before, sent := h.state.Deadline(), h.now+4*time.Second
			h.now += 5 * time.Second
			if h.Lease.RecordAck(sent, tt.ack, tt.current); h.state.Deadline()-before != tt.extended {
				t.Errorf("extended by %s, want %s", h.state.Deadline()-before, tt.extended)
			}
		})
	}
}

func TestHostResetsOnlyIfNoMasterWillOpenItsGate(t *testing.T) {
	for _, tt := range []struct {
		name    string
		after   time.Duration
		answer  peer.LeaseAnswer
		revoked bool
	}{
		{"revoked", time.Minute, peer.LeaseAnswer{Revoked: true}, true},
		{"confirmed off with a closed gate", time.Minute, peer.LeaseAnswer{ConfirmedOff: true}, true},
		{"confirmed off with an open gate", time.Second, peer.LeaseAnswer{ConfirmedOff: true}, false},
		{"ended", time.Minute, peer.LeaseAnswer{Ended: 1}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newLeasedHost(t)
			h.now += tt.after
			if h.Lease.RecordAck(h.now, peer.Ack{Lease: tt.answer}, false); h.Lease.Revoked() != tt.revoked || h.Lease.Closed() != tt.revoked {
				t.Errorf("revoked %t, closed %t", h.Lease.Revoked(), h.Lease.Closed())
			}
		})
	}
}

// runWithoutCheck lets time pass in which the helper runs and the store works, but no check of the gate ends.
func (h *leasedHost) runWithoutCheck(d time.Duration) {
	for range d / time.Second {
		h.now += time.Second
		h.state.RecordHelper(h.now)
		h.state.RecordAnswer(h.now, h.now)
		h.Lease.RecordHeartbeat("nas", h.Lease.NextHeartbeat(h.now))
	}
}

func TestSlowCheckThatHasMissedNothingKeepsTheLease(t *testing.T) {
	h := newLeasedHost(t)
	h.runWithoutCheck(gateCheckHangsAfter)
	if report := h.Lease.Report(); report.Declare.Serial != 1 || report.WhyNot != "" {
		t.Errorf("report %+v", report)
	}
}

func TestHostWithdrawsItsLease(t *testing.T) {
	for why, change := range map[string]func(*leasedHost){
		"its agent is stopping": func(h *leasedHost) { h.Disarm(true) },
		"has no store": func(h *leasedHost) {
			h.whyNoLease = "its server has no store"
			h.Lease.checkGate(t.Context())
		},
		"hangs": func(h *leasedHost) { h.runWithoutCheck(gateCheckHangsAfter + time.Second) },
		"is slow, and the tap vnet1": func(h *leasedHost) {
			h.gate.missed = errors.New("the tap vnet1 may have no filter")
			h.runWithoutCheck(gateCheckSlowAfter + time.Second)
		},
		"a link leads": func(h *leasedHost) {
			h.whyNoLease = "a link leads to another mount"
			h.runWithoutCheck(gateCheckSlowAfter + time.Second)
		},
		"its clock source": func(h *leasedHost) {
			h.gate.problem = errors.New("its clock source is hpet")
			h.Lease.checkGate(t.Context())
		},
	} {
		t.Run(why, func(t *testing.T) {
			h := newLeasedHost(t)
			change(h)
			if report := h.Lease.Report(); report.End != 1 || !strings.Contains(report.WhyNot, why) || h.Disarmed() {
				t.Fatalf("report %+v, disarmed %t", report, h.Disarmed())
			}
			if h.Lease.RecordHeartbeat("nas", h.Lease.NextHeartbeat(h.now)); !h.Disarmed() {
				t.Error("a heartbeat has not completed the withdrawal")
			}
		})
	}
}

func TestFiltersStayUntilTheLedgerHasEndedTheLease(t *testing.T) {
	h := newLeasedHost(t)
	h.cfg.Fencing.Lease = false
	h.Lease.checkGate(t.Context())
	h.Lease.RecordHeartbeat("nas", h.Lease.NextHeartbeat(h.now))
	if h.Lease.checkGate(t.Context()); h.gate.state == nil || h.Lease.InForce() {
		t.Fatalf("after the withdrawal by heartbeat: state %v", h.gate.state)
	}
	h.Lease.RecordAck(h.now, peer.Ack{Lease: peer.LeaseAnswer{Ended: 1}}, true)
	if h.Lease.checkGate(t.Context()); h.gate.state != nil || h.Lease.View() != nil {
		t.Errorf("the filters remain, with the view %+v", h.Lease.View())
	}
}

func TestRevokedHostShutsItsOtherVMsDownBeforeItResets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		h, start := newLeasedHost(t), time.Now()
		var steps []string
		h.d.ShutDownOthers = func(ctx context.Context, protected []haven.VMID) {
			<-ctx.Done() // A guest ignores the request.
			steps = append(steps, "shut down all but "+string(protected[0]))
		}
		h.d.Reset = func() error {
			steps = append(steps, "reset after "+time.Since(start).Round(time.Second).String())
			cancel()
			return nil
		}
		h.state.RecordRevocation()
		h.Lease.Run(ctx)
		if want := []string{"shut down all but db", "reset after 1m0s"}; !slices.Equal(steps, want) {
			t.Errorf("got %q, want %q", steps, want)
		}
	})
}
