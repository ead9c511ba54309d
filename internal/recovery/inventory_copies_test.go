package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// P1: the ledger has web running on a, which no longer runs it, and b has left no list.
func TestClaimAfterAnUnseenEndWaitsForOtherHosts(t *testing.T) {
	for name, c := range map[string]struct {
		state   haven.VMState
		reason  string
		refused bool
	}{
		"it is undefined":          {refused: true},
		"it is defined again":      {state: haven.VMShutOff, reason: "unknown", refused: true},
		"a start of it failed":     {state: haven.VMShutOff, reason: "failed", refused: true},
		"its guest shut down":      {state: haven.VMShutOff, reason: "shutdown"},
		"it reverts to a snapshot": {state: haven.VMRunning},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, diskOnNFS)
			w.hosts["b"].network = false
			w.run(time.Minute)
			if delete(w.hosts["a"].vms, w.web.ID); c.state != "" {
				w.hosts["a"].vms[w.web.ID] = haven.VMInfo{ID: w.web.ID, State: c.state, Reason: c.reason}
			}
			err := CheckClaim(w.state, w.input(), w.cfg, w.claimOf("web", "a", diskOnNFS), false)
			if refused := strings.Contains(fmt.Sprint(err), "b has not confirmed"); refused != c.refused || (err != nil && !refused) {
				t.Errorf("the claim gave %v, want a refusal: %t", err, c.refused)
			}
		})
	}
}

// P1: after a restore, a host's copy of its own VM may be stale, because the VM may have been restarted on b.
func TestReadmissionNeedsADefiniteAnswer(t *testing.T) {
	now, web := time.Unix(1e9, 0), []haven.VMID{"web"}
	undated := knowledge.Span{Latest: now}
	for name, c := range map[string]struct {
		listed knowledge.Span
		vms    []haven.VMID
		want   string
	}{
		"a recent heartbeat omits it":   {listed: at(now)},
		"a recent heartbeat lists it":   {listed: at(now), vms: web, want: "may be stale"},
		"an undated heartbeat lists it": {listed: undated, vms: web, want: "may be stale"},
		"an undated heartbeat omits it": {listed: undated, want: "b has not confirmed"},
	} {
		s := ledger.New("c")
		s.Hosts["a"] = &ledger.Host{ID: "a", Boot: "1", Generation: s.Generation, Cut: &ledger.Cut{}}
		s.Hosts["b"] = &ledger.Host{ID: "b", Boot: "1", Generation: s.Generation}
		s.VMs["web"] = &ledger.VM{ID: "web", Name: "web", Owner: "a", OwnerBoot: "1", Phase: ledger.PhaseOwned}
		in := Input{Now: now, Hosts: map[haven.HostID]HostView{
			"a": {Boot: "1", Connected: true, RawInventory: haven.Inventory{Complete: true, Processes: web}},
			"b": {Boot: "1", Observed: observed(knowledge.Heartbeat{Boot: "1", Complete: true, Listed: c.listed, VMs: c.vms})},
		}}
		why := dryRun(s, in, Config{AbsenceAge: time.Second}).cuts.forgottenCopy(s, s.Hosts["a"])
		if (why == "") != (c.want == "") || !strings.Contains(why, c.want) {
			t.Errorf("%s: got %q, want %q", name, why, c.want)
		}
	}
}

// P9: a host's answers have expired when they arrive, so that the next one always seems to be near.
func TestSlowAnswersEndInAHold(t *testing.T) {
	for name, c := range map[string]struct {
		complete bool
		within   time.Duration
	}{
		"with a list":    {true, unknownPatience + 2*time.Second},
		"without a list": {false, 8 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, diskOnNFS)
			usual := w.delay
			w.delay = func(a Action) time.Duration {
				if a == Action(ListVMs{"b"}) {
					return w.cfg.AbsenceAge + time.Millisecond
				}
				return usual(a)
			}
			w.hosts["b"].partial = !c.complete
			w.kill("a")
			w.run(c.within)
			if hold := w.state.VMs[w.web.ID].Hold; hold.Reason != haven.HoldMaybeElsewhere || !strings.Contains(hold.Detail, "waiting for b ") {
				t.Errorf("the hold is %+v, want one that names b", hold)
			}
		})
	}
}

// A VM that was undefined stays in the ledger until all hosts have answered, which b cannot.
func TestUndefinedVMIsHeldAndTakesNoRoom(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	w.hosts["b"].partial = true
	delete(w.hosts["a"].vms, w.web.ID)
	free := func() uint64 { return Candidates(w.state, w.input(), w.cfg)[0].FreeMiB }
	before := free()
	w.run(10 * time.Second)
	if hold := w.state.VMs[w.web.ID].Hold; !strings.Contains(hold.Detail, "no report from b") {
		t.Errorf("the hold is %+v, want one that names b", hold)
	}
	if planned := NewPlanningInput(w.state, w.input(), w.cfg).VMs; len(planned) > 0 || free() < before+w.web.MemoryMiB {
		t.Errorf("the plan has %v, and a has %d MiB free after %d MiB", planned, free(), before)
	}
}

// P1: a host that the ledger has ruled out still writes heartbeats, and they list the VM.
func TestHeartbeatOfAHostThatIsConfirmedOffShowsACopy(t *testing.T) {
	now, s := time.Unix(1e9, 0), ledger.New("c")
	s.Hosts["b"] = &ledger.Host{ID: "b", Boot: "1", Proof: &haven.Proof{Kind: haven.ProofOperator, Boot: "1"}}
	in := Input{Now: now, Hosts: map[haven.HostID]HostView{
		"b": {Boot: "1", Observed: observed(knowledge.Heartbeat{Boot: "1", Complete: true, Listed: at(now), VMs: []haven.VMID{"web"}})},
	}}
	if got := dryRun(s, in, Config{AbsenceAge: time.Second}).inventories.findOtherCopy(s, &ledger.VM{ID: "web"}); got != (otherCopy{"b", true}) {
		t.Errorf("got %+v, want a copy on b", got)
	}
}

// P9: some host's answer is always about to arrive, as when two slow hosts' answers are never valid at the same time.
func TestAnswersThatStayPendingEndInAHold(t *testing.T) {
	m, pending := New(Config{AbsenceAge: 2 * time.Second}), presence{pending: []haven.HostID{"b"}}
	after := func(d time.Duration, answers presence) []haven.HostID {
		m.now = m.now.Add(d)
		return m.inventories.overdue("web", answers)
	}
	if hosts := slices.Concat(after(time.Second, pending), after(29*time.Second, pending)); len(hosts) > 0 {
		t.Errorf("%v is named before 30 s", hosts)
	}
	if hosts := after(time.Second, pending); !slices.Equal(hosts, pending.pending) {
		t.Errorf("after 30 s the hold names %v, want b", hosts)
	}
	if hosts := slices.Concat(after(time.Second, presence{}), after(time.Second, pending)); len(hosts) > 0 {
		t.Errorf("%v is named although all hosts have just answered", hosts)
	}
}
