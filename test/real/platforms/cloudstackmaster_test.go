package platforms

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/takeover"
	"github.com/haven-ha/haven/internal/testkit/must"
	fake "github.com/haven-ha/haven/test/real/fakecloudstack"
)

// csMaster runs the real takeover machine, ledger and client against the fake, with default
// settings. It stands in for the detector: c1 is the host that fails.
type csMaster struct {
	*csSite
	t        *testing.T
	client   subject
	state    *ledger.State
	machine  *takeover.Machine
	in       takeover.Input
	incident haven.IncidentID
	boots    int
	alarms   []string
	sent     map[string][]time.Time // by step and guest
	// deposed reports whether another master takes over after a step.
	deposed func() bool
}

func newMaster(t *testing.T, seed uint64, onC1 ...fake.VM) *csMaster {
	m := &csMaster{t: t, state: ledger.New(""), machine: takeover.New(), sent: map[string][]time.Time{}, deposed: func() bool { return false }}
	m.csSite, m.client = newCloudStack(t, seed)
	m.in = takeover.Input{Self: "c3", Term: haven.Term{Generation: 1, Term: 1}, Config: config.Default(config.ProfileNormal), Hosts: map[haven.HostID]recovery.HostView{}}
	m.in.Config.Platform.Type = haven.ManagerCloudStack
	m.commit(ledger.Found{Cluster: "c", Generation: 1})
	for _, id := range []haven.HostID{"c1", "c2", "c3"} {
		m.in.Config.Hosts[id] = config.Host{ID: id, Role: haven.RoleHypervisor}
		m.register(id)
	}
	m.commit(ledger.RaiseLevel{Level: ledger.Newest})
	m.deploy("c1", onC1...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("alarms: %q\n%s", m.alarms, m.timeline())
		}
	})
	return m
}

func (m *csMaster) commit(c ledger.Command) {
	m.t.Helper()
	must.NoError(m.t, m.state.Apply(c, ledger.Position{Term: 1}))
}

func (m *csMaster) register(id haven.HostID) {
	m.boots++
	c := ledger.RegisterHost{Host: id, Boot: haven.BootID(fmt.Sprint(m.boots)), State: "s", Level: ledger.Newest}
	if h := m.state.Hosts[id]; h != nil {
		c.Incarnation = h.Incarnation + 1
	}
	m.commit(c)
	m.state.Hosts[id].Fenced = nil
	m.in.Hosts[id] = recovery.HostView{Boot: c.Boot, Verdict: haven.VerdictHealthy, Connected: true}
}

// report updates the inventories of the living hosts.
func (m *csMaster) report() {
	m.Do(func() {
		for id, view := range m.in.Hosts {
			if !view.Connected {
				continue
			}
			view.Observed.ReportAt, view.RawInventory = time.Now(), haven.Inventory{Boot: view.Boot, Complete: true}
			for _, v := range m.VMs() {
				if h := m.Host(string(id)); v.RunsOn == h || v.Incoming == h {
					view.RawInventory.VMs = append(view.RawInventory.VMs, haven.VMInfo{ID: haven.VMID(v.ID), State: haven.VMRunning, Manager: haven.ManagerCloudStack})
				}
			}
			m.in.Hosts[id] = view
		}
	})
}

// fail cuts the power of c1 after a last report, and proves it dead some time later.
func (m *csMaster) fail(proofAfter time.Duration) {
	m.report()
	m.die(proofAfter)
}

func (m *csMaster) die(proofAfter time.Duration) {
	m.powerOff("c1")
	view := m.in.Hosts["c1"]
	view.Connected, view.Verdict = false, haven.VerdictDead
	m.in.Hosts["c1"], m.incident = view, haven.IncidentID("i"+view.Boot)
	time.Sleep(proofAfter)
	m.commit(ledger.OpenIncident{ID: m.incident, Host: "c1", Boot: view.Boot})
	m.commit(ledger.ProveDead{ID: m.incident, Proof: haven.Proof{Kind: haven.ProofPowerOff, Host: "c1", Boot: view.Boot, By: "c3"}})
}

// reboot brings c1 back. CloudStack's agent is quicker than Haven's.
func (m *csMaster) reboot() {
	m.powerOn("c1")
	time.Sleep(5 * time.Second)
	m.register("c1")
}

func (m *csMaster) step() {
	m.report()
	m.in.Now = time.Now()
	out := m.machine.Step(m.state, m.in)
	m.in.Results = nil
	for _, c := range out.Commands {
		m.commit(c)
	}
	for _, n := range out.Notices {
		if n.Alarm {
			m.alarms = append(m.alarms, n.Text)
		}
	}
	for _, s := range out.Sends {
		m.commit(s.Record)
		what := string(s.Call.Step) + " " + cmp.Or(s.Call.Guest.Name, s.Call.Host)
		m.sent[what] = append(m.sent[what], time.Now())
		job, err := m.client.Send(m.t.Context(), s.Call)
		m.in.Results = append(m.in.Results, takeover.Result{Key: s.Key, Job: job, Err: err})
	}
	for _, q := range out.Reads {
		m.in.Results = append(m.in.Results, platform.Read(m.t.Context(), m.client.Platform, q))
	}
	if m.deposed() {
		m.machine, m.in.Results = takeover.New(), nil
	}
	if len(m.in.Results) == 0 {
		time.Sleep(time.Second)
	}
}

func (m *csMaster) until(what string, done func() bool) {
	m.t.Helper()
	for begin := time.Now(); !done(); m.step() {
		if time.Since(begin) > 15*time.Minute {
			m.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// takeOver runs until the takeover has ended, and checks its outcome.
func (m *csMaster) takeOver(want string) {
	m.t.Helper()
	in := func() string { return m.state.Incidents[m.incident].TakeoverOutcome }
	if m.until("the takeover", func() bool { return in() != "" }); !strings.HasSuffix(in(), want) {
		m.t.Errorf("the outcome is %q, want %q", in(), want)
	}
}

func (m *csMaster) marked() bool { return m.state.Hosts["c1"].Platform.MarkedDownAs != "" }

// inService runs until Haven is done with c1, which must be Up and Enabled by then.
func (m *csMaster) inService() {
	m.t.Helper()
	if !m.marked() {
		time.Sleep(time.Minute)
	}
	if m.until("the mark to be cleared", func() bool { return !m.marked() }); m.states("c1") != "Up Enabled" {
		m.t.Errorf("c1 is %s", m.states("c1"))
	}
}

// restartedOnce checks, after the HA worker's last retry, that these VMs run after one restart.
func (m *csMaster) restartedOnce(vms ...fake.VM) {
	m.t.Helper()
	for _, wait := range []time.Duration{0, time.Hour} {
		time.Sleep(wait)
		for _, v := range vms {
			if on, n := m.runsOn(v.Name), m.recoveries(v.Name); on == "" || n != 1 {
				m.t.Errorf("%s later, %s runs on %q after %d starts", wait, v.Name, on, n)
			}
		}
	}
}

func (m *csMaster) wantCalls(pattern string, want int) {
	m.t.Helper()
	if n := m.client.wire.count("command=" + pattern); n != want {
		m.t.Errorf("%d calls of %s, want %d", n, pattern, want)
	}
}

func (m *csMaster) alarmed(words string) bool {
	return slices.ContainsFunc(m.alarms, func(text string) bool { return strings.Contains(text, words) })
}

func (m *csMaster) wantNoAlarm() {
	m.t.Helper()
	if len(m.alarms) > 0 {
		m.t.Error("there was an alarm")
	}
}

func (m *csMaster) timeline() string {
	var lines strings.Builder
	for _, e := range m.state.Incidents[m.incident].Timeline {
		fmt.Fprintln(&lines, e.At.Format(time.TimeOnly), e.What)
	}
	return lines.String()
}

func (m *csMaster) wantLine(words string) {
	m.t.Helper()
	if n := strings.Count(m.timeline(), words); n != 1 {
		m.t.Errorf("the timeline has %q %d times", words, n)
	}
}
