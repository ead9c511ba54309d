package sim_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// inbox collects the notifications of all agents.
type inbox struct {
	notices.Notifier
	mu     sync.Mutex
	events []notify.Event
}

func (*inbox) Run(context.Context) {}

func (b *inbox) Notify(e notify.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, e)
}

func (b *inbox) wrap(_ *sim.Host, d *agent.Deps) { d.Notifier = b }

// take returns the events of a kind, and forgets them.
func (b *inbox) take(kind string) (found []notify.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = slices.DeleteFunc(b.events, func(e notify.Event) bool {
		if e.Kind == kind {
			found = append(found, e)
		}
		return e.Kind == kind
	})
	return found
}

// required is what the master's status asks of an operator; false while no master answers.
func required(c *sim.Cluster) ([]client.ActionRequired, bool) {
	m := c.Master()
	if m == nil {
		return nil, false
	}
	st, err := c.Status(m)
	return st.ActionRequired, err == nil
}

func get[T any](c *sim.Cluster, path string) (v T) {
	if err := c.Ask(c.Master(), path, &v); err != nil {
		c.Broken("%s: %v", path, err)
	}
	return v
}

// TestOperatorIsCalled: when only an operator can get a failed host's VMs back, status and a
// notification say so within 15 s, and status keeps saying it through fence retries and
// changes of master.
func TestOperatorIsCalled(t *testing.T) {
	unplug := func(_ *sim.Cluster, h *sim.Host) { h.PowerOff(true) }
	freeze := func(_ *sim.Cluster, h *sim.Host) { h.Freeze(true) }
	after := func(path string, fail func(*sim.Cluster, *sim.Host)) func(*sim.Cluster, *sim.Host) {
		return func(c *sim.Cluster, h *sim.Host) {
			operate(c, strings.Replace(path, "HOST", string(h.ID), 1))
			fail(c, h)
		}
	}
	const confirm = "haven fence confirm HOST"
	for name, tt := range map[string]struct {
		config          func(string) string
		master          bool
		fail            func(*sim.Cluster, *sim.Host)
		reason, command string
	}{
		"host and BMC":       {fail: unplug, reason: haven.HoldFenceBlocked, command: confirm},
		"master and its BMC": {master: true, fail: unplug, reason: haven.HoldFenceBlocked, command: confirm},
		"BMC a moment later": {fail: func(c *sim.Cluster, h *sim.Host) {
			h.Freeze(true)
			c.After(3*time.Second, func() { h.PowerOff(true) })
		}, reason: haven.HoldFenceBlocked, command: confirm},
		"action none": {config: fencingOf("action: none"), fail: freeze, reason: haven.HoldActionNone, command: confirm},
		"maintenance": {fail: after("/v1/hosts/HOST/maintenance", freeze), reason: haven.HoldMaintenance, command: confirm},
		"disarmed":    {fail: after("/v1/disarm", freeze), reason: haven.HoldDisarmed, command: "haven arm"},
	} {
		if testing.Short() && name != "host and BMC" && name != "disarmed" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mail inbox
			run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 10, Config: tt.config, Wrap: mail.wrap, Script: func(c *sim.Cluster) {
				h := c.Follower()
				if tt.master {
					h = c.Master()
				}
				command := strings.Replace(tt.command, "HOST", string(h.ID), 1)
				names := []string{fmt.Sprint("vm", h.N()), fmt.Sprint("vm", h.N()+5)}
				slices.Sort(names)
				summary := "2 VMs are down: " + strings.Join(names, ", ") + ". "
				right := func(all []client.ActionRequired) bool {
					return len(all) == 1 && all[0].Reason == tt.reason && all[0].Host == h.ID && all[0].Count == 2 &&
						strings.HasPrefix(all[0].Summary, summary) && strings.HasPrefix(all[0].Command, command)
				}
				c.Sleep(2 * time.Minute)
				mail.take("hold-over")
				failed := c.Now()
				tt.fail(c, h)
				c.Sleep(15*time.Second - (c.Now() - failed))
				sent := mail.take(recovery.KindActionRequired)
				if len(sent) != 1 || sent[0].Severity != notify.Critical || !strings.HasPrefix(sent[0].Text, summary) || !strings.Contains(sent[0].Do, command) {
					c.Broken("notifications after 15 s: %+v", sent)
					return
				}
				for i := range 1000 {
					if all, ok := required(c); ok && !right(all) || !ok && i == 0 {
						c.Broken("%s after the failure, status asks for %+v", c.Now()-failed, all)
						return
					}
					if i == 100 || i == 600 { // in the first fence attempt, and in a later one
						m := c.Master()
						m.KillAgent()
						c.After(5*time.Second, m.StartAgent)
					}
					c.Sleep(250 * time.Millisecond)
				}
				for _, e := range mail.take(recovery.KindActionRequired) {
					if e.ID != sent[0].ID {
						c.Broken("a later master sends %s, the first sent %s", e.ID, sent[0].ID)
					}
				}
				if over := mail.take("hold-over"); len(over) > 0 {
					c.Broken("while the VMs are down: %+v", over)
				}
				host := get[client.Host](c, "/v1/hosts/"+string(h.ID))
				in := get[client.Incident](c, "/v1/incidents/"+string(host.Incident))
				if !right(host.ActionRequired) || !right(in.ActionRequired) || len(in.VMs) != 2 || !in.VMs[0].AwaitsProof {
					c.Broken("the host shows %+v, the incident %+v and %+v", host.ActionRequired, in.ActionRequired, in.VMs)
				}
				if tt.reason == haven.HoldDisarmed {
					operate(c, "/v1/arm")
				} else {
					h.PowerOff(true)
					operate(c, "/v1/hosts/"+string(h.ID)+"/confirm-dead")
				}
				c.Recovered(time.Minute, h.N(), h.N()+5)
				if all, _ := required(c); len(all) > 0 {
					c.Broken("after the recovery, status asks for %+v", all)
				}
				c.Sleep(5 * time.Second)
				if tt.reason == haven.HoldFenceBlocked && len(mail.take("hold-over")) == 0 {
					c.Broken("the end of the hold is not announced after the recovery")
				}
				if tt.reason == haven.HoldMaintenance {
					operate(c, "/v1/hosts/"+string(h.ID)+"/maintenance/end")
				}
			}})
		})
	}
}

// TestOperatorIsNotCalled: a recovery that needs nobody calls nobody.
func TestOperatorIsNotCalled(t *testing.T) {
	for name, tt := range map[string]struct {
		s    sim.Scenario
		fail func(*sim.Host)
	}{
		"power cut":   {fail: func(h *sim.Host) { h.PowerOff(false) }},
		"kernel hang": {fail: func(h *sim.Host) { h.Freeze(true) }},
		"watchdog":    {sim.Scenario{Watchdogs: true}, func(h *sim.Host) { h.PowerOff(true) }},
		"dead outlet, working BMC": {sim.Scenario{Supplies: 2}, func(h *sim.Host) {
			sim.Kill(h.Outlets[0])
			h.Freeze(true)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mail inbox
			tt.s.Seed, tt.s.VMs, tt.s.Wrap = 1, 3, mail.wrap
			tt.s.Script = func(c *sim.Cluster) {
				h := c.Follower()
				c.Sleep(time.Minute)
				tt.fail(h)
				c.Recovered(5*time.Minute, h.N())
				if sent := mail.take(recovery.KindActionRequired); len(sent) > 0 {
					c.Broken("notifications: %+v", sent)
				}
			}
			run(t, tt.s)
		})
	}
}

// TestOperatorIsCalledForAVM covers holds of VMs that only an operator ends.
func TestOperatorIsCalledForAVM(t *testing.T) {
	for name, tt := range map[string]struct {
		fail    func(*sim.Cluster, *sim.Host)
		reason  string
		command func(*sim.Host) string
	}{
		"I/O error": {
			func(_ *sim.Cluster, h *sim.Host) { h.Machine.Pause(sim.VMID(h.N()), "io-error") },
			haven.HoldIOError, func(h *sim.Host) string { return fmt.Sprint("virsh resume vm", h.N()) },
		},
		"off in maintenance": {
			func(c *sim.Cluster, h *sim.Host) {
				operate(c, "/v1/hosts/"+string(h.ID)+"/maintenance")
				h.PowerOff(false)
			},
			haven.HoldMaintenance, func(h *sim.Host) string { return "haven maintenance off " + string(h.ID) },
		},
		"no host is allowed": {
			func(c *sim.Cluster, h *sim.Host) {
				setPolicy(c, h.N(), haven.Policy{AllowedHosts: []haven.HostID{h.ID}})
				h.PowerOff(false)
			},
			haven.HoldNoHost, func(h *sim.Host) string { return "haven fence on " + string(h.ID) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
				h := c.Follower()
				tt.fail(c, h)
				c.Sleep(15 * time.Second)
				all, _ := required(c)
				if len(all) != 1 || all[0].Reason != tt.reason || !strings.HasPrefix(all[0].Command, tt.command(h)) || !all[0].Down || all[0].VMs[0].VM != sim.VMID(h.N()) {
					c.Broken("status asks for %+v", all)
				}
			}})
		})
	}
}

func setPolicy(c *sim.Cluster, vm int, p haven.Policy) {
	if err := c.Operate(fmt.Sprintf("/v1/vms/vm%d/policy", vm), client.VMAct{By: "op", Set: p}); err != nil {
		c.Broken("policy of vm%d: %v", vm, err)
	}
}

// TestNoStaleReadings: what a host and its BMC said before they died is not shown as current.
func TestNoStaleReadings(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		makeRider(c, h)
		path := "/v1/hosts/" + string(h.ID)
		if v := get[client.Host](c, path); v.Power.State != "on" || v.Devices[0].Power != haven.PowerOn {
			c.Broken("before the failure: %+v, %+v", v.Power, v.Devices)
		}
		h.PowerOff(true)
		c.Sleep(4 * time.Second)
		for range 100 {
			v, vm := get[client.Host](c, path), get[client.VMDetail](c, "/v1/vms/vm4")
			if v.Power.State != "unknown" || v.Devices[0].Power != haven.PowerUnknown || vm.State != haven.VMUnknown {
				c.Broken("power %+v, devices %+v, unprotected VM %s", v.Power, v.Devices, vm.State)
				return
			}
			c.Sleep(time.Second)
		}
		v := get[client.Host](c, path)
		in := get[client.Incident](c, "/v1/incidents/"+string(v.Incident))
		if v.Devices[0].Failed == "" || !in.Attempts[0].NothingSent || in.Hold.Reason != haven.HoldFenceBlocked {
			c.Broken("devices %+v, attempts %+v, hold %+v", v.Devices, in.Attempts, in.Hold)
		}
		for _, e := range in.Timeline {
			if strings.Contains(e.What, "hold ended") {
				c.Broken("a retry is recorded as %q", e.What)
			}
		}
		sim.Light(h.BMC)
		c.Until("the BMC's new reading", time.Minute, func() bool { return get[client.Host](c, path).Power.State == "off" })
		sim.Kill(h.BMC)
		c.Until("the end of that reading", 2*time.Minute, func() bool { return get[client.Host](c, path).Power.State == "unknown" })
	}})
}
