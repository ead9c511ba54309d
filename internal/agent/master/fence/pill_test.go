package fence

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// The pill's outcome is added to the error of a fence attempt without a proof. An attempt with a proof never waits
// for it (P2).
func TestPillOutcomeIsAddedOnlyToFailedAttempts(t *testing.T) {
	why := errors.New("no answer")
	d := recovery.Done{Err: why}
	AddPillOutcome(&d, func() string { return "a poison pill lies on nfs1" })
	if !errors.Is(d.Err, why) || d.Err.Error() != "no answer; a poison pill lies on nfs1" || d.Proof != nil {
		t.Errorf("%v", d.Err)
	}
	proved := recovery.Done{Proof: &haven.Proof{Kind: haven.ProofPowerOff}}
	AddPillOutcome(&proved, func() string { t.Error("an attempt with a proof waited for the pill"); return "" })
	none := recovery.Done{Err: why}
	if AddPillOutcome(&none, func() string { return "" }); none.Err != why { //nolint:errorlint // the very same one
		t.Errorf("%v", none.Err)
	}
}

func TestMasterTracksOnlyTheLatestPillOfAHost(t *testing.T) {
	p := newSentPills()
	m := &consensus.Leadership{}
	old := sentPill{term: m, Act: recovery.Fence{Host: "a", N: 1}}
	p.track(old)
	next := sentPill{term: m, Act: recovery.Fence{Host: "a", N: 2}}
	p.track(next)
	p.update(old, true) // A late withdrawal of the old pill must not remove the new one.
	if all := p.list(); len(all) != 1 || all[0].Act.N != 2 {
		t.Errorf("%+v", all)
	}
	next.lastWithdrawal = time.Now()
	p.update(next, false)
	if all := p.list(); len(all) != 1 || all[0].lastWithdrawal.IsZero() {
		t.Errorf("%+v", all)
	}
	p.update(next, true)
	if all := p.list(); len(all) != 0 {
		t.Errorf("%+v", all)
	}
}

// P4, P7: a new master withdraws its predecessor's pill, for example when an operator disarms recovery. A host
// that regains its stores but not its network learns of no new term, and would obey the pill.
func TestNewMasterInheritsPills(t *testing.T) { synctest.Test(t, testNewMasterInheritsPills) }

func testNewMasterInheritsPills(t *testing.T) {
	cfg := config.Default(config.ProfileNormal)
	other := config.Host{}
	other.Fencing.PoisonPill = true
	cfg.Hosts = map[haven.HostID]config.Host{"kvm-02": other}
	master := newTestMaster(cfg, nil)
	apply := func(cmds ...ledger.Command) {
		t.Helper()
		data, err := ledger.Encode(cmds...)
		if err != nil {
			t.Fatal(err)
		}
		errs, ok := master.ledger.Apply(1, 1, data).([]error)
		if err := errors.Join(errs...); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	term := haven.Term{Generation: 1, Term: 1}
	entry := ledger.Entry{At: time.Now(), Term: term, By: "kvm-09", What: "test"}
	apply(
		ledger.Found{Cluster: "prod", Generation: 1, By: "kvm-09", At: time.Now()},
		ledger.RegisterHost{Host: "kvm-02", Role: haven.RoleHypervisor, Address: "127.0.0.98", Boot: "b1", State: "s", Incarnation: 1, At: time.Now()},
		ledger.OpenIncident{ID: "i1", Host: "kvm-02", Boot: "b1", Verdict: haven.VerdictFailed, Entry: entry},
		ledger.NoteIncident{ID: "i1", Step: haven.StepConfirmed, Verdict: haven.VerdictFailed, Entry: entry},
		ledger.BeginFence{ID: "i1", Attempt: ledger.FenceAttempt{N: 1, Action: haven.ActionOff, Term: term, By: "kvm-09", BegunAt: time.Now()}},
	)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); master.fence.RunPillWithdrawal(ctx) }()
	defer func() { cancel(); <-ended }()
	next := &consensus.Leadership{Term: haven.Term{Generation: 1, Term: 2}}
	master.consensus.Leadership.Store(next)
	synctest.Sleep(withdrawEvery)
	if all := master.fence.pills.list(); len(all) != 1 {
		t.Fatalf("tracked pills: %+v, want the inherited one", all)
	}
	l := master.fence.pills.list()[0]
	if want := (recovery.Fence{Incident: "i1", N: 1, Host: "kvm-02", Boot: "b1"}); l.term != next || l.Act != want {
		t.Errorf("%+v, want %+v", l, want)
	}
	if why := master.fence.whyUnwanted(l.Act); why != "" {
		t.Errorf("withdrawn while the incident is open: %s", why)
	}
	own := sentPill{term: next, Act: recovery.Fence{Incident: "i1", N: 2, Host: "kvm-02", Boot: "b1"}}
	master.fence.pills.track(own)
	master.fence.inheritPills(next, master.fence.d.SelfFence.ObeysPills)
	if all := master.fence.pills.list(); len(all) != 1 || all[0].Act.N != 2 {
		t.Errorf("%+v, want the newer one to stay", all)
	}
	cancel()
	<-ended
	apply(ledger.SetArmed{Armed: false, Now: true, By: "ann", At: time.Now()})
	if why := master.fence.whyUnwanted(l.Act); why == "" {
		t.Error("the pill stays although an operator disarmed recovery")
	}
}

// A pill may be on a store only for the latest attempt to fence a current boot that has no proof.
func TestOnlyLatestAttemptOnCurrentBootMayHaveAPill(t *testing.T) {
	at := func(n int) time.Time { return time.Date(2026, 1, 1, 0, 0, n, 0, time.UTC) }
	incident := func(id haven.IncidentID, host haven.HostID, boot haven.BootID, attempts ...ledger.FenceAttempt) *ledger.Incident {
		return &ledger.Incident{ID: id, Host: host, Boot: boot, Step: haven.StepClosed, Attempts: attempts}
	}
	s := &ledger.State{
		Hosts: map[haven.HostID]*ledger.Host{
			"a": {ID: "a", Boot: "b2"}, "dead": {ID: "dead", Boot: "b1", Proof: &haven.Proof{Boot: "b1"}}, "none": {ID: "none", Boot: "b1"}, "free": {ID: "free", Boot: "b1"},
		},
		Incidents: map[haven.IncidentID]*ledger.Incident{
			"1": incident("1", "a", "b1", ledger.FenceAttempt{N: 7, BegunAt: at(9)}),
			"2": incident("2", "a", "b2", ledger.FenceAttempt{N: 1, BegunAt: at(1)}, ledger.FenceAttempt{N: 2, BegunAt: at(2)}),
			"3": incident("3", "a", "b2", ledger.FenceAttempt{N: 1, BegunAt: at(3)}),
			"4": incident("4", "a", "b2"),
			"5": incident("5", "dead", "b1", ledger.FenceAttempt{N: 1, BegunAt: at(3)}),
			"6": incident("6", "gone", "b1", ledger.FenceAttempt{N: 1, BegunAt: at(3)}),
			"7": incident("7", "none", "b1"),
			"8": incident("8", "free", "b1", ledger.FenceAttempt{N: 1, BegunAt: at(3)}),
		},
	}
	got := attemptsWithPills(s, func(h haven.HostID) bool { return h != "free" })
	if want := []recovery.Fence{{Incident: "3", N: 1, Host: "a", Boot: "b2"}}; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// P4: an agent that has just started may ask about a pill before its first report is accepted. The master confirms
// a pill only for a host that keeps asking and does not report.
func TestPillIsNotConfirmedForHostThatIsBack(t *testing.T) {
	master := newTestMaster(config.Default(config.ProfileNormal), nil)
	now := time.Now()
	entry := ledger.Entry{At: now, Term: haven.Term{Generation: 1, Term: 1}, By: "m"}
	data, err := ledger.Encode(
		ledger.Found{Cluster: "c", Generation: 1, By: "m", At: now},
		ledger.RegisterHost{Host: "a", Boot: "a1", State: "s", Incarnation: 1},
		ledger.OpenIncident{ID: "i", Host: "a", Boot: "a1", Verdict: haven.VerdictFailed, Entry: entry},
		ledger.NoteIncident{ID: "i", Step: haven.StepConfirmed, Verdict: haven.VerdictFailed, Entry: entry},
		ledger.BeginFence{ID: "i", Attempt: ledger.FenceAttempt{N: 1, Action: haven.ActionOff, Term: entry.Term, By: "m", BegunAt: now}})
	if err != nil {
		t.Fatal(err)
	}
	errs, _ := master.ledger.Apply(1, 1, data).([]error)
	if err := errors.Join(errs...); err != nil || len(errs) != 5 {
		t.Fatal(err)
	}
	ask := func(after time.Duration) (peer.PillAnswer, error) {
		result := &detect.Result{At: time.Now(), Hosts: map[haven.HostID]int{"a": 0}, Boots: map[haven.HostID]haven.BootID{"a": "a1"}}
		result.Output.Hosts = []detector.HostResult{{Host: "a", Verdict: haven.VerdictFailed, FenceAllowed: true}}
		master.detect.Loop.Result.Store(result)
		return master.fence.confirmPill("a", peer.PillRequest{Boot: "a1", Incident: "i", Attempt: 1}, now.Add(after))
	}
	for _, after := range []time.Duration{0, time.Second, 2 * time.Second, 20 * time.Second, 21 * time.Second} { // The gap restarts the delay.
		if ans, err := ask(after); ans.Valid || !errors.Is(err, haven.ErrUnavailable) {
			t.Errorf("after %s: %+v, %v", after, ans, err)
		}
	}
	for after := 22 * time.Second; after < 23*time.Second; after += selffence.PillInterval {
		_, _ = ask(after)
	}
	if ans, err := ask(20*time.Second + selffence.PillConfirmDelay); err != nil || !ans.Valid {
		t.Errorf("a host that does not report: %+v, %v", ans, err)
	}
	master.ev.AddReport(&peer.Report{Host: "a", Boot: "a1"}, now.Add(20*time.Second+selffence.PillConfirmDelay))
	if ans, err := ask(20*time.Second + selffence.PillConfirmDelay); err != nil || ans.Valid || ans.Why == "" {
		t.Errorf("a host that reports: %+v, %v", ans, err)
	}
}
