package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// trafficSite is a world at level 8, in which a client talks to web on host a.
type trafficSite struct {
	*world
	t *testing.T
	// committed has the commands of each step that had any.
	committed [][]ledger.Command
}

func newTrafficSite(t *testing.T, setUp string) *trafficSite {
	g := &trafficSite{world: newWorld(), t: t}
	g.log = func(format string, args ...any) { t.Logf("%8s %s", g.clock(), fmt.Sprintf(format, args...)) }
	g.commit = func(cmds []ledger.Command) bool {
		g.committed = append(g.committed, cmds)
		return true
	}
	g.play(setUp + "; vm web a; client web on; run 20s")
	return g
}

// play runs script commands that are separated by semicolons.
func (g *trafficSite) play(script string) {
	g.t.Helper()
	for line := range strings.SplitSeq(script, "; ") {
		if err := g.do(strings.Fields(line)); err != nil || len(g.violations) > 0 {
			g.t.Fatalf("%q: %v %q", line, err, g.violations)
		}
	}
}

func (g *trafficSite) web() *ledger.VM { return g.state.VMs[vmID("web")] }

func commandsOf[C ledger.Command](g *trafficSite) (all []C) {
	for _, c := range slices.Concat(g.committed...) {
		if c, ok := c.(C); ok {
			all = append(all, c)
		}
	}
	return all
}

// route returns the targets of web's migrations. Those for a guest that is cut off have an exclamation mark.
func (g *trafficSite) route() string {
	var targets []string
	for _, c := range commandsOf[ledger.BeginMigration](g) {
		if c.VM == vmID("web") {
			targets = append(targets, string(c.Migration.To)+map[bool]string{true: "!"}[c.Migration.Request.CutOff])
		}
	}
	return strings.Join(targets, " ")
}

func (g *trafficSite) marked() (hosts string) {
	for _, mark := range MarkedHosts(g.state, &Input{}) {
		hosts += string(mark.Host)
	}
	return hosts
}

const (
	threeHosts = "cluster a b c; level 8"
	twoHosts   = "cluster a b; level 8"
	// ontoBrokenB leaves web on b, a moment before it is found to be cut off.
	ontoBrokenB = "bridge b drops; move web b; run 25s"
)

func TestGuestThatIsCutOffMovesOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		setUp, script string
		route, marked string
		// response is part of the final CutOffResponse, if the guest stays cut off.
		response string
	}{
		"back to where it came from": {threeHosts, ontoBrokenB, "b a!", "b", ""},
		"to a host that has traffic": {
			"cluster a b c d; level 8; vm db d; client db on", ontoBrokenB + "; maintenance a on", "b d!", "b", "",
		},
		"only to an allowed host":  {threeHosts, ontoBrokenB + `; set web {"allowed_hosts":["b","c"]}`, "b c!", "b", ""},
		"its client has left":      {threeHosts, "move web b; run 1s; client web off", "b a!", "", "it was cut off on b too"},
		"no host has room":         {twoHosts, ontoBrokenB + "; memory a 512", "b", "", "could not move it"},
		"the migration fails":      {twoHosts, ontoBrokenB + "; moves b fail", "b a! a! a!", "", "the target does not take it"},
		"recovery is disarmed":     {threeHosts, ontoBrokenB + "; disarm", "b", "", "recovery is disarmed"},
		"its policy is ignore":     {threeHosts, ontoBrokenB + `; set web {"network_lost":"ignore"}`, "b", "", ""},
		"its QEMU hangs":           {threeHosts, "bridge b hangs; move web b", "b", "", ""},
		"it recovers on its way":   {threeHosts, ontoBrokenB + "; moves b 1m; run 15s; bridge b", "b a!", "", ""},
		"it is migrated by hand":   {threeHosts, "bridge b drops; state web a migrating; run 2s; runs web b; migrated web a", "", "", "no move by Haven"},
		"it stays in place":        {threeHosts, "bridge a drops", "", "", "its network_lost policy is report"},
		"in place, with a policy":  {twoHosts, `set web {"network_lost":"migrate"}; bridge a drops`, "b!", "a", ""},
		"in place, and everywhere": {threeHosts, `set web {"network_lost":"migrate"}; bridge a drops; bridge b drops; bridge c drops`, "b!", "", "on a too"},
		"again later that day": {
			threeHosts, ontoBrokenB + "; run 1m; skip 3h; bridge c drops; move web c", "b a! c a!", "bc", "",
		},
		"an operator tests the repair": {threeHosts, ontoBrokenB + "; run 1m; bridge b; move web b", "b a! b", "", ""},
		"the repair has not helped":    {threeHosts, ontoBrokenB + "; run 1m; move web b", "b a! b a!", "b", ""},
		"its return from a maintenance": {
			twoHosts + "; failback", "empty a migrate; run 30s; bridge a drops; maintenance a off; run 2m; skip 3h", "b a b!", "a", "",
		},
		"its failback": {
			threeHosts + "; failback-after-failure on 1m 1",
			"power-cut a; verdict a failed; run 20s; bridge a drops; boot a; run 3m; skip 30h", "a b!", "a", "",
		},
		"a maintenance with a third host": {threeHosts, "bridge b drops; memory c 4096; empty a migrate", "b c!", "b", ""},
		"a maintenance with two hosts":    {twoHosts, "bridge b drops; empty a migrate", "b a!", "b", ""},
		"a maintenance, and a wrong guess": {
			twoHosts, "empty a migrate; run 1s; client web off", "b a!", "", "it was cut off on b too",
		},
		"a maintenance, and a client that returns": {
			twoHosts, "empty a migrate; run 1s; client web off; run 2m; client web on", "b a! b", "", "",
		},
		"a maintenance, and a repair": {
			twoHosts + "; vm db a; client db on", "bridge b drops; empty a migrate; run 2m; bridge b; move db b", "b a! b", "", "",
		},
		"a maintenance, and a fault of one guest": {
			twoHosts + "; vm db b; client db on", "bridge b web; empty a migrate; run 3m", "b a!", "", "",
		},
		"the emptied host is leaving": {twoHosts, "bridge b drops; empty a migrate; run 10s; leaving a host-shutdown", "b", "", "it is leaving"},
		"an unprotected VM":           {twoHosts + "; opt-in", "bridge b drops; empty a migrate", "b a!", "b", ""},
	} {
		t.Run(name, func(t *testing.T) {
			g := newTrafficSite(t, tt.setUp)
			g.play(tt.script + "; run 4m")
			if g.route() != tt.route || g.marked() != tt.marked {
				t.Errorf("it migrated to %q and marked %q, want %q and %q", g.route(), g.marked(), tt.route, tt.marked)
			}
			if isCutOff := g.web().CurrentCutOff() != nil; isCutOff != (tt.response != "") {
				t.Fatalf("cut off: %t", isCutOff)
			}
			if response, final := CutOffResponse(g.state, g.web(), new(g.input()), &g.cfg); !final || !strings.Contains(response, tt.response) {
				t.Errorf("the response is %q, final: %t", response, final)
			}
		})
	}
}

func TestNewMasterContinuesWithAGuestThatIsCutOff(t *testing.T) {
	for changeAt := time.Second; changeAt < 50*time.Second; changeAt += 1500 * time.Millisecond {
		t.Run(changeAt.String(), func(t *testing.T) {
			g := newTrafficSite(t, twoHosts)
			g.play(fmt.Sprintf("bridge b drops; empty a migrate; run %s; master; run 1m", changeAt))
			result := g.web().CurrentVerification().Result
			if g.route() != "b a!" || g.marked() != "b" || result != gueststatus.ResultWorks {
				t.Errorf("it migrated to %q, marked %q, and its result is %q", g.route(), g.marked(), result)
			}
		})
	}
}

func TestEveryVerificationEnds(t *testing.T) {
	for detail, script := range map[string]string{
		"its host does not watch it":        "bridge b blind; run 1m",
		"its host has stopped reporting":    "silent b; run 5m",
		"its host had no result":            "run 30m",
		"the VM stopped":                    "user-stops web b; run 5s",
		"its network_lost policy is ignore": `set web {"network_lost":"ignore"}; run 1s`,
	} {
		t.Run(detail, func(t *testing.T) {
			g := newTrafficSite(t, threeHosts)
			g.play("bridge b undecided; empty a migrate; memory c 512; run 10s")
			if len(g.state.AwaitedGuests(g.state.Hosts["a"])) != 1 {
				t.Fatal("a does not wait for the guest")
			}
			g.play(script + "; run 2s")
			v := g.web().Verification
			if v.Result != gueststatus.ResultCannotTell || !strings.Contains(v.Detail, detail) || len(v.AwaitedBy) > 0 {
				t.Errorf("got %+v", v)
			}
		})
	}
}

func TestNothingAboutGuestsIsWrittenAtLevel7(t *testing.T) {
	g := newTrafficSite(t, "cluster a b c")
	g.play(`set web {"network_lost":"migrate"}; ` + ontoBrokenB + "; run 1m; power-cut b; verdict b failed; run 2m")
	for _, c := range slices.Concat(g.committed...) {
		if _, err := ledger.EncodeAt(ledger.MinLevel, c); err != nil {
			t.Error(err)
		}
	}
	if vm := g.web(); vm.Epoch != 3 || vm.Verification != nil || !vm.Baseline.IsZero() || g.route() != "b" {
		t.Errorf("it migrated to %q, and is %+v", g.route(), vm)
	}
}

func TestFaultyHostCannotFillTheLog(t *testing.T) {
	g := newTrafficSite(t, threeHosts)
	g.committed = nil
	g.editView = func(_ haven.HostID, view HostView) HostView {
		for i := range view.Guests {
			flow := gueststatus.Flow{Path: guestLAN, Gap: g.now.Sub(g.begin), Peers: []string{strings.Repeat("x", 1<<20)}}
			view.Guests[i].Baseline = &gueststatus.Baseline{Flows: slices.Repeat([]gueststatus.Flow{flow}, 1000)}
			if g.now.Second()%2 == 0 {
				view.Guests[i].Status = gueststatus.Status{State: gueststatus.NotWorking, Reason: gueststatus.CutOff, Path: guestLAN}
			}
		}
		return view
	}
	g.play("run 5m")
	baselines, records := commandsOf[ledger.RecordBaseline](g), commandsOf[ledger.RecordGuest](g)
	if len(baselines) == 0 || len(baselines) > 6 || len(records) > 21 {
		t.Fatalf("%d baselines and %d other records", len(baselines), len(records))
	}
	if data, err := ledger.Encode(baselines[0]); err != nil || len(data) > 8<<10 || len(g.web().Baseline.Flows) != 16 {
		t.Errorf("a baseline has %d bytes and %d flows: %v", len(data), len(g.web().Baseline.Flows), err)
	}
}

func TestBaselinesDoNotDelayAFailover(t *testing.T) {
	restartedAfter := func(script string) time.Duration {
		g := newTrafficSite(t, threeHosts)
		for i := range 100 {
			g.play(fmt.Sprintf("vm small%d c; memory c 1000000", i))
		}
		g.play("run 30s")
		g.committed = nil
		for i := range 100 {
			g.play(fmt.Sprintf(script, i))
		}
		g.play("power-cut a; verdict a failed")
		began := g.now
		g.play("run 30s")
		for _, step := range g.committed {
			isBaseline := func(c ledger.Command) bool { return ledger.Kind(c) == "record-baseline" }
			isOther := func(c ledger.Command) bool { return !isBaseline(c) }
			if slices.ContainsFunc(step, isBaseline) && (slices.ContainsFunc(step, isOther) || len(step) > recordsAtOnce) {
				t.Errorf("one commit has %d commands, with baselines among them", len(step))
			}
		}
		return g.web().Verification.BegunAt.Sub(began)
	}
	if with, without := restartedAfter("client small%d on"), restartedAfter("client small%d off"); with > without {
		t.Errorf("the restart took %s, and %s without new baselines", with, without)
	}
}

func TestMarkedHostIsTheLastChoice(t *testing.T) {
	const markB = ontoBrokenB + "; run 1m; vm db a; client db on; vm other a; run 20s; "
	for name, tt := range map[string]struct {
		setUp, script string
		db            haven.HostID
	}{
		"a restart avoids it":                {threeHosts, "memory c 4096; power-cut a; verdict a failed", "c"},
		"a restart may use it":               {threeHosts, "memory c 512; power-cut a; verdict a failed", "b"},
		"a maintenance waits":                {twoHosts, "empty a migrate", "a"},
		"a request for any host waits":       {twoHosts, "move db any", "a"},
		"a shutdown may use it":              {twoHosts, "on-shutdown a migrate; leaving a host-shutdown", "b"},
		"a VM that ignores networks uses it": {twoHosts, `set db {"network_lost":"ignore"}; empty a migrate`, "b"},
		"another guest shows the repair":     {twoHosts, "empty a migrate; run 5s; bridge b; client other on; run 5m", "b"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newTrafficSite(t, tt.setUp)
			g.play(markB + tt.script + "; run 20s")
			if at := g.running(vmID("db")); !slices.Equal(at, []haven.HostID{tt.db}) {
				t.Errorf("db runs on %v", at)
			}
		})
	}
}

func TestPlansSeeAMarkedHost(t *testing.T) {
	g := newTrafficSite(t, twoHosts)
	g.play(ontoBrokenB + `; run 1m; set web {"preferred_hosts":["b"]}`)
	plan := NewPlanningInput(g.state, g.input(), g.cfg)
	if offline := plan.RestartedOffline(plan.Unplaced()); !slices.Equal(offline["a"], []string{"web"}) || plan.VMs[0].Failed["b"] != offlineRank {
		t.Errorf("%v would restart without a network; the ranks are %v", offline, plan.VMs[0].Failed)
	}
	const want = "web was cut off from bridge br0 (IPv4) there (once that is fixed, run 'haven vm migrate web b')"
	if moves := PlanDrain(g.state, g.input(), g.cfg, "a", nil); !strings.Contains(moves[0].Obstacle, want) {
		t.Errorf("a drain would do %+v", moves)
	}
	if err := CheckMove(g.state, g.input(), g.cfg, g.web(), "b"); err != nil {
		t.Errorf("a test of the repair: %v", err)
	}
	g.play("bridge b web; vm db b; client db on; run 5m; skip 72h")
	in := g.input()
	balance := NewPlanningInput(g.state, in, g.cfg).Balance(g.state, in, g.cfg, 1)
	if moves := vmrestart.Rebalance(balance).Moves; g.marked() != "" || len(moves) > 0 {
		t.Errorf("marked: %q; a rebalance would do %+v", g.marked(), moves)
	}
}

// A host goes on reporting a guest with long pauses as reached for five minutes after its last packet.
func TestMarkEndsOnlyOnTrafficAfterTheFault(t *testing.T) {
	const markB = "vm db b; client db on; run 20s; bridge b web; move web b; run 85s; "
	for name, tt := range map[string]struct{ script, marked string }{
		"the traffic may be older":           {"run 3m", "b"},
		"it was older":                       {"run 3m; client db off; run 10m", "b"},
		"it goes on":                         {"run 6m", ""},
		"it reaches a guest that came later": {"bridge b; move web b; run 30s", ""},
	} {
		t.Run(name, func(t *testing.T) {
			g := newTrafficSite(t, twoHosts)
			g.play(markB + tt.script)
			if g.marked() != tt.marked || !strings.HasPrefix(g.route(), "b a!") {
				t.Errorf("web migrated to %q and marked %q, want %q", g.route(), g.marked(), tt.marked)
			}
		})
	}
}

func TestMarkEndsWhenNoVMUsesTheNetwork(t *testing.T) {
	g := newTrafficSite(t, twoHosts)
	g.play(ontoBrokenB + "; run 1m; set-aside web b")
	before := g.marked()
	g.play("user-stops web a; run 5s; undefines web a; run 2m")
	if before != "b" || g.marked() != "" {
		t.Errorf("marked: %q, and then %q", before, g.marked())
	}
}
