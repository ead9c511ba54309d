package platforms

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/plain"
	fake "github.com/haven-ha/haven/test/real/fakecloudstack"
)

// usualProof is the time from a power cut to its proof.
const usualProof = 10 * time.Second

func everyKind() []fake.VM {
	return []fake.VM{
		{Name: "plain", Priority: "low"},
		{Name: "ha", HA: true, Project: true},
		{Name: "s-1-VM", Kind: fake.System},
		{Name: "r-2-VM", Kind: fake.Router, HA: true, Project: true},
		{Name: "b-3-VM", Kind: fake.Balancer},
	}
}

func numbered(n int, ha bool) (vms []fake.VM) {
	for i := range n {
		vms = append(vms, fake.VM{Name: fmt.Sprint("vm", i), HA: ha})
	}
	return vms
}

// A host fails, its VMs restart once, and it is Up and Enabled again without a person. Twice.
func TestCloudStackFailover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMaster(t, 1)
		for _, vms := range [][]fake.VM{everyKind(), numbered(1, true)} {
			m.deploy("c1", vms...)
			m.fail(usualProof)
			m.takeOver(fmt.Sprintf("recovered %d of %s", len(vms), plain.Count(len(vms), "guest")))
			m.restartedOnce(vms...)
			for range 5 {
				m.step()
			}
			if m.reboot(); m.states("c1") != "Disconnected Degraded" || m.Host("c1").Refusals == 0 {
				t.Errorf("before Haven has seen it healthy, c1 is %s", m.states("c1"))
			}
			m.inService()
		}
		m.wantCalls("start", 3)
		m.wantCalls("stop", 0)
		m.wantCalls("cancelHostAsDegraded", 2)
		m.wantNoAlarm()
	})
}

func TestCloudStackWithoutDegraded(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		prepare func(*csMaster)
		proof   time.Duration
		stops   int
		states  string
	}{
		"VM HA is off": {func(m *csMaster) { m.Settings["vm.ha.enabled"] = "false" }, usualProof, 5, "Disconnected Degraded"},
		"disabled":     {func(m *csMaster) { m.Host("c1").ResourceState = "Disabled" }, usualProof, 5, "Disconnected Disabled"},
		"already down": {func(*csMaster) {}, 151 * time.Second, 0, "Down Enabled"},
	} {
		virtual(t, name, func(t *testing.T) {
			m := newMaster(t, 1, everyKind()...)
			tt.prepare(m)
			m.fail(tt.proof)
			m.takeOver("recovered 5 of 5 guests")
			m.restartedOnce(everyKind()...)
			if m.wantCalls("stop", tt.stops); m.states("c1") != tt.states {
				t.Errorf("c1 is %s", m.states("c1"))
			}
		})
	}
}

func TestCloudStackMigration(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		kind, from, to     string
		diesAfter, cleanup time.Duration
		starts, stops      int
	}{
		"the source dies":      {fake.User, "c1", "c2", 0, 3 * time.Second, 1, 0},
		"the rollback is late": {fake.User, "c1", "c2", 0, 25 * time.Second, 1, 1},
		"a load balancer":      {fake.Balancer, "c1", "c2", 0, 3 * time.Second, 1, 0},
		"it has just arrived":  {fake.User, "c1", "c2", 5 * time.Second, 0, 0, 0},
		"the destination dies": {fake.User, "c2", "c1", 0, 0, 0, 0},
	} {
		virtual(t, name, func(t *testing.T) {
			m := newMaster(t, 1, numbered(1, true)...)
			id := m.deploy(tt.from, fake.VM{Name: "moving", Kind: tt.kind})
			m.Do(func() { m.Migrate(m.VM(id), tt.to, 5*time.Second, tt.cleanup) })
			m.report()
			time.Sleep(tt.diesAfter)
			m.die(usualProof)
			m.takeOver("recovered 2 of 2 guests")
			if m.wantCalls("stop", tt.stops); m.runsOn(id) == "" || m.recoveries(id) != tt.starts {
				t.Errorf("it runs on %q after %d starts", m.runsOn(id), m.recoveries(id))
			}
			m.restartedOnce(numbered(1, true)...)
			if tt.stops == 0 {
				m.wantNoAlarm()
			} else if !m.alarmed("being migrated to c2") {
				t.Error("no hold names the migration")
			}
		})
	}
}

func TestCloudStackStoppedVMs(t *testing.T) {
	t.Parallel()
	virtual(t, "its owner was stopping it", func(t *testing.T) {
		m := newMaster(t, 1, numbered(1, false)...)
		m.Do(func() { m.Stop(m.VM("vm0")) })
		m.fail(usualProof)
		m.takeOver("recovered 1 of 1 guest")
		m.wantCalls("start", 0)
	})
	virtual(t, "CloudStack is stopping it", func(t *testing.T) {
		m := newMaster(t, 1, numbered(1, false)...)
		m.Pace = 4 * time.Second
		m.fail(usualProof)
		for state := ""; state != "Stopping"; time.Sleep(10 * time.Millisecond) {
			m.Do(func() { state = m.VM("vm0").State })
		}
		m.takeOver("recovered 1 of 1 guest")
		m.restartedOnce(numbered(1, false)...)
	})
	virtual(t, "before a late proof", func(t *testing.T) {
		m := newMaster(t, 1, everyKind()[:2]...)
		m.fail(10 * time.Minute)
		if m.takeOver("1 abandoned"); !m.alarmed("plain: abandoned: CloudStack or its owner has stopped it") {
			t.Error("the VM is not reported")
		}
	})
}

func TestCloudStackLostStart(t *testing.T) {
	t.Parallel()
	begin := func(t *testing.T, f fault) *csMaster {
		m := newMaster(t, 1, numbered(1, false)...)
		m.Settings["vm.ha.enabled"] = "false" // so that a stop job comes first
		m.client.wire.once("command=startVirtualMachine", f)
		m.fail(usualProof)
		return m
	}
	virtual(t, "the request", func(t *testing.T) {
		m := begin(t, func(*http.Request, func() []byte) []byte { return nil })
		m.takeOver("recovered 1 of 1 guest")
		if at := m.sent["start vm0"]; len(at) != 2 || at[1].Sub(at[0]) < 2*m.in.Config.Platform.Timeout {
			t.Errorf("starts at %v", at)
		}
		m.wantLine("start of vm0 has left no trace")
	})
	virtual(t, "the reply, and the job fails", func(t *testing.T) {
		m := begin(t, loseReply)
		m.Pace, m.Failing["startVirtualMachine"] = 10*time.Second, "no storage"
		m.until("a second start", func() bool { return len(m.sent["start vm0"]) == 2 })
		m.wantLine("start of vm0 has arrived")
		m.wantLine("start of vm0 failed: no storage\n")
	})
}

func TestCloudStackFailedHostJob(t *testing.T) {
	t.Parallel()
	virtual(t, "reconnect", func(t *testing.T) {
		m := newMaster(t, 1, numbered(1, true)...)
		m.Failing["reconnectHost"] = "another server has the agent"
		m.fail(usualProof)
		m.until("the hold", func() bool { return m.alarmed("another server has the agent") })
		clear(m.Failing)
		m.takeOver("recovered 1 of 1 guest")
	})
	virtual(t, "declare", func(t *testing.T) {
		m := newMaster(t, 1, numbered(1, true)...)
		m.Failing["declareHostAsDegraded"] = "no lock"
		m.fail(usualProof)
		m.takeOver("recovered 1 of 1 guest")
		m.wantCalls("declare", 3)
		m.reboot()
		m.inService()
	})
	virtual(t, "declare, halfway", func(t *testing.T) {
		m := newMaster(t, 1, numbered(6, true)...)
		m.VM("vm4").State = "Starting"
		m.fail(usualProof)
		m.takeOver("recovered 6 of 6 guests")
		m.wantLine("declare-degraded of c1 failed: cannot proceed with the stop of vm4")
		m.restartedOnce(numbered(6, true)...)
	})
}

func TestCloudStackReturn(t *testing.T) {
	t.Parallel()
	begin := func(t *testing.T) *csMaster {
		m := newMaster(t, 1)
		m.fail(usualProof)
		m.takeOver("no guests of CloudStack")
		m.reboot()
		return m
	}
	virtual(t, "the cancel fails", func(t *testing.T) {
		m := begin(t)
		m.Failing["cancelHostAsDegraded"] = "no lock"
		m.until("the alarm", func() bool { return m.alarmed("not in service in CloudStack: cancel-degraded of c1 failed: no lock") })
		m.wantLine("no lock")
		clear(m.Failing)
		m.inService()
	})
	virtual(t, "the agent does not start", func(t *testing.T) {
		m := begin(t)
		m.Host("c1").NoAgent = true
		m.until("the alarm", func() bool { return m.alarmed("c1 in state Disconnected") })
		m.Host("c1").NoAgent = false
		m.inService()
		m.wantCalls("cancel", 1)
	})
	virtual(t, "an operator marks it again", func(t *testing.T) {
		m := begin(t)
		m.Host("c1").NoAgent = true
		for range 20 {
			m.step()
		}
		m.Host("c1").ResourceState = "Degraded"
		m.until("Haven to give up the mark", func() bool { return !m.marked() })
		m.wantCalls("cancel", 1)
	})
}

// The host returns before its VMs have been recovered.
func TestCloudStackQuickReboot(t *testing.T) {
	t.Parallel()
	for enabled, stops := range map[string]int{"true": 0, "false": 1} {
		virtual(t, "vm.ha.enabled="+enabled, func(t *testing.T) {
			vms := everyKind()[:2]
			m := newMaster(t, 1, vms...)
			m.Settings["vm.ha.enabled"] = enabled
			m.fail(usualProof)
			m.register("c1")
			m.takeOver("2 left")
			m.powerOn("c1")
			m.until("both VMs to run", func() bool { return m.runsOn("plain") != "" && m.runsOn("ha") != "" })
			m.restartedOnce(vms...)
			m.wantCalls("stop", stops)
		})
	}
	virtual(t, "a start chooses the host that has returned", func(t *testing.T) {
		m := newMaster(t, 1, numbered(1, false)...)
		m.Host("c2").Slots, m.Host("c3").Slots = 0, 0
		m.client.wire.once("command=startVirtualMachine", func(_ *http.Request, forward func() []byte) []byte {
			m.powerOn("c1")
			time.Sleep(5 * time.Second)
			return forward()
		})
		m.fail(151 * time.Second) // It is Down, and so is not declared degraded.
		m.until("the start", func() bool { return m.sent["start vm0"] != nil })
		m.register("c1")
		m.takeOver("1 resumed")
	})
	virtual(t, "the host returns while the HA worker investigates", func(t *testing.T) {
		vms := numbered(4, false)
		m := newMaster(t, 1, vms...)
		m.Pace = 2 * time.Second
		m.fail(151 * time.Second) // CloudStack has just found it Down.
		m.until("the listing", func() bool { return m.state.Hosts["c1"].Takeover() != nil })
		m.reboot()
		m.until("the VMs to run", func() bool {
			return !slices.ContainsFunc(vms, func(v fake.VM) bool { return m.runsOn(v.Name) == "" })
		})
		m.restartedOnce(vms...)
	})
	virtual(t, "its owner has started it, and the host reports that late", func(t *testing.T) {
		m := newMaster(t, 1, numbered(1, true)...)
		m.Settings["vm.ha.enabled"] = "false"
		m.fail(usualProof)
		m.reboot()
		for range 12 {
			m.step()
		}
		m.VM("vm0").RunsOn = m.Host("c1")
		m.step()
		m.step()
		m.wantLine("vm0: resumed")
		m.wantCalls("stop", 0)
	})
}

func TestCloudStackPrefersItsHAWorker(t *testing.T) {
	t.Parallel()
	slots := func(m *csMaster, c2, c3 int) { m.Host("c2").Slots, m.Host("c3").Slots = c2, c3 }
	for name, tt := range map[string]struct {
		vms     []fake.VM
		prepare func(*csMaster)
		starts  int // by Haven
	}{
		"above the threshold":    {numbered(2, true), func(m *csMaster) { slots(m, 1, 1) }, 0},
		"force.ha":               {numbered(2, false), func(m *csMaster) { slots(m, 1, 1); m.Settings["force.ha"] = "true" }, 0},
		"a spare host":           {numbered(2, true), func(m *csMaster) { slots(m, 0, 9); m.Host("c3").HATag = true }, 0},
		"a long queue":           {numbered(7, true), func(m *csMaster) { m.Pace = 12 * time.Second }, 0},
		"the spare host is full": {numbered(1, true), func(m *csMaster) { slots(m, 9, 0); m.Host("c3").HATag = true }, 1},
		"a router without HA":    {[]fake.VM{{Name: "r-1-VM", Kind: fake.Router}}, func(*csMaster) {}, 1},
	} {
		virtual(t, name, func(t *testing.T) {
			m := newMaster(t, 1, tt.vms...)
			tt.prepare(m)
			m.fail(usualProof)
			m.takeOver(fmt.Sprintf("recovered %d of %s", len(tt.vms), plain.Count(len(tt.vms), "guest")))
			m.restartedOnce(tt.vms...)
			if m.wantCalls("start", tt.starts); m.alarmed("cannot be recovered yet") {
				t.Error("the wait for the HA worker raised an alarm")
			}
		})
	}
	virtual(t, "a VM without HA waits for its host", func(t *testing.T) {
		m := newMaster(t, 1, numbered(1, false)...)
		slots(m, 1, 0)
		m.fail(usualProof)
		if m.takeOver("1 failed"); !m.alarmed("Unable to create a deployment") {
			t.Error("no alarm has the reason")
		}
		m.reboot()
		m.until("the VM to run", func() bool { return m.runsOn("vm0") != "" })
	})
}
