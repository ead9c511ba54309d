package setup

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

// resetPlan is that of a host with a protected VM, and fails on any other release than the wanted one.
func (m *machine) resetPlan(want handover.AutostartScope) ResetPlan {
	return ResetPlan{
		Confirm:      func(string) error { return nil },
		LeaveCluster: func(context.Context, haven.HostID) error { return errors.New("add --drain") },
		HandBackVMs: func(_ context.Context, which handover.AutostartScope) ([]string, error) {
			if which == handover.AutostartCheckOnly {
				return nil, errors.New("db1 is protected")
			}
			if which != want || m.running[agentUnit] {
				m.t.Errorf("release %q with units %v, want %q", which, m.units(), want)
			}
			return nil, nil
		},
		OperateGate: func(context.Context, handover.GateAction) (handover.GateStatus, error) {
			return handover.GateUnused, nil
		},
	}
}

// resets expects a reset to move every file aside and end every unit, and a second one to change nothing.
func (m *machine) resets(p ResetPlan) ResetResult {
	m.t.Helper()
	before := m.files()
	r, err := m.Reset(m.t.Context(), p)
	if err != nil || !r.Changed || len(m.units()) > 0 {
		m.t.Fatalf("%+v, %v, units %v", r, err, m.units())
	}
	after := m.files()
	for name, text := range before {
		if !strings.Contains(name, formerPrefix) && !strings.Contains(name, asideDir) {
			name = strings.Replace(name, "/", "/"+filepath.Base(r.Saved[0])+"/", 1)
		}
		if got, ok := after[name]; !ok || got != text {
			m.t.Errorf("%s is lost", name)
		}
	}
	if again, err := m.Reset(m.t.Context(), p); err != nil || again.Changed || !maps.Equal(after, m.files()) {
		m.t.Errorf("repeated: %+v, %v", again, err)
	}
	return r
}

func (m *machine) refusesReset(p ResetPlan, texts ...string) {
	m.t.Helper()
	files, units := m.files(), m.units()
	_, err := m.Reset(m.t.Context(), p)
	if wantError(m.t, err, texts...); !maps.Equal(files, m.files()) || !slices.Equal(units, m.units()) {
		m.t.Fatalf("a refused reset left %v and %v", m.names(), m.units())
	}
}

func TestResetRemovesTheNFSGateOnlyAfterTheLeaseHasEnded(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "kvm-02")
	_, err := m.Init(t.Context(), newPlan(t))
	must.NoError(t, err)
	p, status, removed := m.resetPlan(handover.AutostartAll), handover.GateUnused, false
	p.OperateGate = func(_ context.Context, action handover.GateAction) (handover.GateStatus, error) {
		if action == handover.GateRemove {
			removed = !m.running[agentUnit] // A running agent would attach the filters again.
		}
		return status, nil
	}
	advice := map[handover.GateStatus]string{
		handover.GateLeased: "Leave haven-helper running", handover.GateClosed: "haven fence open", handover.GateRevoked: "power button",
	}
	for status = range advice {
		m.refusesReset(p, advice[status])
	}
	status = handover.GateUnused
	if m.resets(p); !removed {
		t.Error("the filters were not removed after the agent had stopped")
	}
}

func TestResetUndoesInit(t *testing.T) {
	t.Parallel()
	m, p, now := newMachine(t, "kvm-02"), newPlan(t), time.Now()
	m.Now = func() time.Time { return now } // Both resets want the same directory.
	c := newInviter(t, haven.RoleWitness)
	for _, p.Cluster = range []string{"prod", "other"} {
		made, err := m.Init(t.Context(), p)
		if must.NoError(t, err); !made.NoNotifications {
			t.Error("init does not report that nobody is notified")
		}
		m.running["holder"] = true
		for _, name := range []string{bootGateFile, "start-guard/state.json", asideDir + "/db1.xml"} {
			m.write("data/"+name, p.Cluster)
		}
		_, err = m.Join(t.Context(), c.invitation())
		wantError(t, err, "haven reset")
		m.refusesReset(ResetPlan{Confirm: errors.New}, "has no other host")

		broken := m.resetPlan("")
		broken.HandBackVMs = func(context.Context, handover.AutostartScope) ([]string, error) { return nil, errors.New("no libvirt") }
		_, err = m.Reset(t.Context(), broken)
		wantError(t, err, "no libvirt", "repeat")

		r := m.resets(m.resetPlan(handover.AutostartAll))
		if left, err := os.ReadDir(p.Store); err != nil || len(left) > 0 || !slices.Equal(r.DeletedStores, made.Stores) {
			t.Errorf("%+v leaves %v on the storage: %v", r, left, err)
		}
	}
	m.Now = time.Now
	c.joins(m, agentUnit)
}

func TestResetAfterFilesWereDamaged(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*machine){
		"no configuration":     func(m *machine) { must.NoError(t, os.Remove(m.Config)) },
		"broken configuration": func(m *machine) { m.write("etc/haven.yaml", "{") },
		"interrupted init": func(m *machine) {
			must.NoError(t, m.layout().writePending(pending{Cluster: "prod", Store: m.load().Heartbeat.Stores[0]}))
			must.NoError(t, os.Remove(m.Config))
		},
	} {
		m := newMachine(t, "kvm-01")
		_, err := m.Init(t.Context(), newPlan(t))
		must.NoError(t, err)
		damage(m)
		if r := m.resets(m.resetPlan(handover.AutostartAll)); len(r.DeletedStores) != 1 {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestResetOfAMemberLeavesFirst(t *testing.T) {
	t.Parallel()
	c, m := newInviter(t, haven.RoleWitness), newMachine(t, "kvm-02")
	c.joins(m, agentUnit)
	p := m.resetPlan(handover.AutostartNone)
	p.Force = true // It does not override a master.
	m.refusesReset(p, "--drain")
	p.LeaveCluster = func(ctx context.Context, _ haven.HostID) error {
		return errors.Join(service.MarkRemoved(m.DataDir, "prod"), m.Stop(ctx, agentUnit))
	}
	if m.resets(p); !exists(c.store.Path) {
		t.Error("the cluster's store is gone")
	}
}

// lastHeartbeat leaves a heartbeat whose short interval ends the wait for another one soon.
func (c *inviter) lastHeartbeat() {
	must.NoError(c.t, c.first.withStore(c.store, "prod", func(child *storagebeat.Child) error {
		contents, err := child.ReadAll(c.t.Context())
		must.NoError(c.t, err)
		b := *storagebeat.Dump(contents)[0].Heartbeat
		b.Interval = 100 * time.Millisecond
		data, err := storagebeat.Encode(b)
		must.NoError(c.t, err)
		return child.Write(c.t.Context(), storagebeat.RawHeartbeat{Host: b.Host, Writer: b.Writer, Data: data})
	}))
}

func TestResetOfAMemberWithoutAMaster(t *testing.T) {
	t.Parallel()
	for _, release := range []handover.AutostartScope{handover.AutostartCurrentBoot, handover.AutostartNone} {
		c, m := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02")
		c.joins(m, helperUnit, agentUnit)
		delete(m.running, agentUnit)
		p, reach := m.resetPlan(release), []doctor.Reach{{To: "kvm-01"}}
		m.found = func(s *doctor.Collected) { s.Facts[0].Reach = reach }
		m.refusesReset(p, "no master", "--force")

		p.Force = true
		m.refusesReset(p, "db1", "kvm-01 still runs")
		c.stopHeartbeats()
		c.lastHeartbeat()
		reach[0].GossipTCP = doctor.AnswerOpen
		m.refusesReset(p, "db1", "kvm-01 still runs")

		if reach[0].GossipTCP = ""; release == handover.AutostartNone { // The host is cut off from both.
			must.NoError(t, os.RemoveAll(c.store.Path))
			m.refusesReset(ResetPlan{Force: true, Confirm: errors.New, HandBackVMs: p.HandBackVMs}, "may still run", "db1")
		}
		if r := m.resets(p); len(r.DeletedStores) > 0 || len(r.Warnings) != 1 {
			t.Errorf("%s: %+v", release, r)
		}
	}
}

func TestResetWithoutAStoreTakesSilenceForUnknown(t *testing.T) {
	t.Parallel()
	for answer, want := range map[doctor.Answer]handover.AutostartScope{doctor.AnswerRefused: handover.AutostartCurrentBoot, doctor.AnswerSilent: handover.AutostartNone} {
		m := newMachine(t, "kvm-02")
		m.Examine = func(context.Context, string) (doctor.Collected, error) {
			return doctor.Collected{Facts: []doctor.Facts{{Reach: []doctor.Reach{{To: "kvm-01", GossipTCP: answer}}}}}, nil
		}
		r := resetting{Host: &m.Host, ResetPlan: m.resetPlan("")}
		if got, err := r.forceLeave(t.Context(), membership{others: []haven.HostID{"kvm-01"}}); err != nil || got != want {
			t.Errorf("%s: got %s, %v", answer, got, err)
		}
	}
}

func TestResetKeepsAnArmedWatchdogFed(t *testing.T) {
	t.Parallel()
	m := newMachine(t, "kvm-01")
	m.WatchdogFile = filepath.Join(t.TempDir(), "watchdog")
	_, err := m.Init(t.Context(), newPlan(t))
	must.NoError(t, err)
	boot, err := service.BootID("")
	must.NoError(t, err)
	must.NoError(t, watchdog.File(m.WatchdogFile).Save(watchdog.Record{Boot: boot, Armed: true, Device: "/dev/watchdog0"}))
	m.refusesReset(m.resetPlan(""), "still armed")
	m.Services = nil // --no-stop
	m.refusesReset(m.resetPlan(""), "still armed")
	m.Services = m
	must.NoError(t, watchdog.File(m.WatchdogFile).Save(watchdog.Record{Boot: boot}))
	if m.resets(m.resetPlan(handover.AutostartAll)); exists(m.WatchdogFile) {
		t.Error("the next agent would read the old cluster's record")
	}
}

// Services outlive files that were deleted by hand, and would go on with the old cluster's keys.
func TestSetupRestartsLeftoverServices(t *testing.T) {
	t.Parallel()
	for name, setUp := range map[string]func(*machine) (Result, error){
		"init": func(m *machine) (Result, error) { return m.Init(t.Context(), newPlan(t)) },
		"join": func(m *machine) (Result, error) {
			return m.Join(t.Context(), newInviter(t, haven.RoleHypervisor).invitation())
		},
	} {
		m, started := newMachine(t, "kvm-02"), 0
		m.running[helperUnit], m.running[agentUnit] = true, true
		m.onStart = func(string) error { started++; return nil }
		if _, err := setUp(m); err != nil || started != 2 {
			t.Errorf("%s started %d services: %v", name, started, err)
		}
	}
}

func TestStoreInUseIsLeftAlone(t *testing.T) {
	t.Parallel()
	c, m := newInviter(t, haven.RoleHypervisor), newMachine(t, "kvm-02")
	c.joins(m, helperUnit, agentUnit) // It has seen the first heartbeats.
	wantError(t, m.DeleteStore(t.Context(), c.store, "prod", 0), "kvm-01 writes")
	wantError(t, m.DeleteStore(t.Context(), c.store, "test", 0), "of cluster prod")
	wantError(t, m.PrepareStore(t.Context(), StorePlan{Store: c.store, Cluster: "prod"}), "kvm-01 writes")
	// This one is a copy of the machine that writes.
	if r := c.first.resets(c.first.resetPlan(handover.AutostartAll)); !exists(c.store.Path) {
		t.Errorf("%+v", r)
	}
}

func TestResetSaysWhatRemains(t *testing.T) {
	for _, c := range []struct {
		others      int
		store, want string
	}{
		{1, storagebeat.TypeDir, "1 host, which is too few"},
		{2, storagebeat.TypeRados, "2 hosts, which is too few"},
		{2, storagebeat.TypeDir, "a store becomes the third voter"},
	} {
		m := membership{others: make([]haven.HostID, c.others), stores: []config.Store{{Type: c.store}}}
		if got := m.afterLeaving(); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
