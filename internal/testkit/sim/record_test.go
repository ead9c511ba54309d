package sim_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// mailbox receives what the real notifier sends to a target of brief messages.
type mailbox struct {
	down   atomic.Bool
	mu     sync.Mutex
	events []notify.Event
	latest map[*sim.Host]*agentSender
	// read is called for each message, unless it is nil.
	read func(from *sim.Host, e notify.Event)
}

// agentSender is one agent's way to a mailbox. A killed agent's goroutines run on for a moment and see
// their calls fail. They must not report that, because a killed process sends nothing.
type agentSender struct {
	box  *mailbox
	host *sim.Host
}

func (s *agentSender) Send(ctx context.Context, m notify.Message) error {
	s.box.mu.Lock()
	replaced := s.box.latest[s.host] != s
	s.box.mu.Unlock()
	if replaced || s.host.Agent() == nil {
		return errors.New("this process is gone")
	}
	if s.host.Frozen() {
		return errors.New("the kernel hangs")
	}
	err := s.box.Send(ctx, m)
	if err == nil && s.box.read != nil {
		s.box.read(s.host, m.Event)
	}
	return err
}

func (b *mailbox) Send(_ context.Context, m notify.Message) error {
	if b.down.Load() {
		return errors.New("connection refused")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, m.Event)
	return nil
}

func (b *mailbox) wrap(h *sim.Host, d *agent.Deps) {
	sender := &agentSender{b, h}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.latest == nil {
		b.latest = map[*sim.Host]*agentSender{}
	}
	b.latest[h] = sender
	d.Notifier = notify.New(notify.Config{
		Self: h.ID, Limits: notify.DefaultLimits(), Log: slog.New(slog.DiscardHandler), Targets: []notify.Target{{Name: "ops", Brief: true, Sender: sender}},
	})
}

// take returns the messages since the last call.
func (b *mailbox) take() (events []notify.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	events, b.events = b.events, nil
	return events
}

// want checks the kinds of the messages since the last call, apart from alarms about the next failure.
func (b *mailbox) want(c *sim.Cluster, kinds ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var got []string
	for _, e := range b.events {
		if e.Kind != notify.KindNotReady && e.Kind != notify.KindReady {
			got = append(got, e.Kind)
		}
	}
	if !slices.Equal(got, kinds) {
		c.Broken("messages %q, want %q: %+v", got, kinds, b.events)
	}
	b.events = nil
}

// wantDowntime checks the latest outage of VM n.
func wantDowntime(c *sim.Cluster, n int, from time.Time, atLeast bool) {
	var d client.Downtime
	if err := c.Ask(c.Master(), client.PathDowntime+"?vm="+string(sim.VMID(n)), &d); err != nil || len(d.VMs) != 1 {
		c.Broken("downtime: %+v, %v", d, err)
		return
	}
	if o := d.VMs[0].Outages[0]; o.AtLeast != atLeast || atLeast && o.From.Before(from) || !atLeast && o.From.Sub(from).Abs() > 6*time.Second {
		c.Broken("VM %d stopped at %s; recorded is %+v", n, from, o)
	}
}

func wantExplained(c *sim.Cluster, n int, want string) client.Summary {
	var v client.VMDetail
	if err := c.Ask(c.Master(), "/v1/vms/"+string(sim.VMID(n)), &v); err != nil || !strings.Contains(v.Summary.Happened, want) {
		c.Broken("VM %d: %q lacks %q: %v", n, v.Summary.Happened, want, err)
	}
	return v.Summary
}

// lostStamps keeps no stamp across a reboot.
type lostStamps struct{}

func (lostStamps) Load() (lastalive.Stamp, error) { return lastalive.Stamp{}, nil }
func (lostStamps) Save(lastalive.Stamp) error     { return nil }

func TestRecordOfBlackout(t *testing.T) {
	for name, stamps := range map[string]bool{"dated": true, "without stamps": false} {
		t.Run(name, func(t *testing.T) {
			var mail mailbox
			wrap := func(h *sim.Host, d *agent.Deps) {
				if mail.wrap(h, d); !stamps {
					d.LastAlive = lostStamps{}
				}
			}
			run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: wrap, Unsettled: true, Script: func(c *sim.Cluster) {
				c.Sleep(12 * time.Second)
				failed := time.Now()
				for _, h := range c.Hosts() {
					h.PowerOff(true)
				}
				c.Sleep(30 * time.Second)
				for _, h := range c.Hosts() {
					h.PowerOn()
					c.Sleep(8 * time.Second)
				}
				c.Recovered(time.Minute, 1, 2, 3)
				c.Sleep(10 * time.Second)
				for n := 1; n <= 3; n++ {
					wantDowntime(c, n, failed, !stamps)
				}
				var in client.Incident
				err := c.Ask(c.Follower(), "/v1/incidents/"+string(wantExplained(c, 1, "The whole cluster").Incident), &in)
				if err != nil || len(in.Hosts) != 3 || len(in.VMs) != 3 || in.Step != haven.StepClosed || in.SuspectedAt.IsZero() == stamps {
					c.Broken("incident: %+v, %v", in, err)
				}
				mail.want(c, notify.KindClusterOutage) // It is over by the time of the first message.
			}})
		})
	}
}

func TestRecordOfFailure(t *testing.T) {
	const opened, closed = "incident-opened", "incident-closed"
	newMaster := func(c *sim.Cluster) {
		old := c.Master()
		old.KillAgent()
		old.StartAgent()
		c.Until("a master", time.Minute, func() bool { return c.Master() != nil })
	}
	for name, tt := range map[string]struct {
		hosts int
		fail  func(*sim.Cluster, *sim.Host, *mailbox)
		says  string
		want  []string
	}{
		"power loss": {3, func(_ *sim.Cluster, h *sim.Host, _ *mailbox) { h.PowerOff(false) }, "lost power", []string{opened, closed}},
		"hang":       {3, func(c *sim.Cluster, h *sim.Host, _ *mailbox) { h.Freeze(true); c.Sleep(20 * time.Second) }, "fenced", []string{opened, closed}},
		"crash":      {3, func(c *sim.Cluster, h *sim.Host, _ *mailbox) { c.Crash(h.N()) }, "crashed", []string{"vm-ended"}},
		"reboot": {3, func(c *sim.Cluster, h *sim.Host, _ *mailbox) {
			h.ShutDown()
			c.Sleep(15 * time.Second)
			h.PowerOn()
		}, "came back from a reboot", []string{"action-required", closed}},
		"reboot without the agent": {3, func(c *sim.Cluster, h *sim.Host, _ *mailbox) {
			h.ShutDown()
			c.Sleep(15 * time.Second)
			h.PowerOn()
			h.KillAgent()
		}, "reboot", []string{"action-required", "action-required", closed}},
		"a person is needed under two masters": {5, func(c *sim.Cluster, h *sim.Host, _ *mailbox) {
			h.PowerOff(true)
			c.Sleep(15 * time.Second)
			newMaster(c)
			if c.Sleep(15 * time.Second); !testing.Short() {
				c.Sleep(time.Minute) // The hold becomes an alarm.
			}
			c.ConfirmDead(h)
		}, "confirmed", []string{opened, "action-required", notify.KindOperator, closed}},
		"the master fails before the mail server is back": {5, func(c *sim.Cluster, h *sim.Host, mail *mailbox) {
			mail.down.Store(true)
			h.PowerOff(false)
			c.Sleep(10 * time.Second)
			newMaster(c)
			mail.down.Store(false)
		}, "lost power", []string{opened}}, // The VM runs again by then.
	} {
		t.Run(name, func(t *testing.T) {
			var mail mailbox
			run(t, sim.Scenario{Seed: 1, Hosts: tt.hosts, VMs: tt.hosts, Wrap: mail.wrap, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
				c.Sleep(10 * time.Second) // No message is sent while the cluster starts.
				h, failed := c.Follower(), time.Now()
				tt.fail(c, h, &mail)
				c.Recovered(4*time.Minute, h.N())
				c.Sleep(15 * time.Second)
				if tt.hosts == 3 { // A restarted master has seen nothing.
					wantDowntime(c, h.N(), failed, false)
				}
				wantExplained(c, h.N(), tt.says)
				mail.want(c, tt.want...)
			}})
		})
	}
}

func TestRecordOfLostMaster(t *testing.T) {
	var mail mailbox
	run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: mail.wrap, Unsettled: true, Script: func(c *sim.Cluster) {
		c.Sleep(5 * time.Second)
		h, failed := c.Master(), time.Now()
		h.PowerOff(false)
		c.Recovered(time.Minute, h.N())
		c.Sleep(10 * time.Second)
		wantDowntime(c, h.N(), failed, false)
		mail.want(c, "incident-opened", "incident-closed")
	}})
}

// The survivor of a lost quorum names no incident that it could not commit, and its host is proof that the
// cluster as a whole was never down.
func TestRecordOfLostQuorum(t *testing.T) {
	var mail inbox
	var loseQuorum atomic.Pointer[func()]
	wrap := func(h *sim.Host, d *agent.Deps) {
		mail.wrap(h, d)
		asked := d.Asked
		d.Asked = func(entry []byte) func(consensus.Outcome) {
			if strings.Contains(string(entry), "open-incident") {
				if f := loseQuorum.Swap(nil); f != nil {
					(*f)()
				}
			}
			return asked(entry)
		}
	}
	run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: wrap, Unsettled: true, Script: func(c *sim.Cluster) {
		c.Sleep(6 * time.Second)
		master, first, failed := c.Master(), c.Follower(), time.Now()
		second := c.At(6 - master.N() - first.N())
		first.PowerOff(false)
		loseQuorum.Store(new(func() { c.After(0, func() { second.PowerOff(false) }) }))
		c.Sleep(40 * time.Second)
		if sent := append(mail.take("incident-opened"), mail.take("host-proved-dead")...); len(sent) > 0 {
			c.Broken("sent without a quorum: %+v", sent)
		}
		first.PowerOn()
		second.PowerOn()
		c.Recovered(time.Minute, first.N(), second.N())
		c.Sleep(10 * time.Second)
		wantDowntime(c, first.N(), failed, false)
		if sent := mail.take(notify.KindClusterOutage); len(sent) > 0 {
			c.Broken("%s stayed up: %+v", master.ID, sent)
		}
	}})
}

func TestStatusDescribesTheAnsweringHost(t *testing.T) {
	wrap := func(h *sim.Host, d *agent.Deps) { d.Version = "of-" + string(h.ID) }
	run(t, sim.Scenario{Seed: 1, VMs: 1, Wrap: wrap, Unsettled: true, Script: func(c *sim.Cluster) {
		for _, h := range c.Hosts() {
			if st, err := c.Status(h); err != nil || st.Self != h.ID || st.Version != "of-"+string(h.ID) || st.Master != c.Master().ID || st.Stale {
				c.Broken("status of %s: %+v, %v", h.ID, st, err)
			}
		}
	}})
}

func TestBMCOfAnotherMachine(t *testing.T) {
	for name, noUUIDs := range map[string]bool{"with system UUIDs": false, "without": true} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Scenario{Seed: 1, VMs: 3, NoUUIDs: noUUIDs, Unsettled: true, Script: func(c *sim.Cluster) {
				c.Adopt()
				h := c.Follower()
				trust := func() (p ledger.PowerTrust) {
					c.Ledger(func(s *ledger.State) { p = s.Hosts[h.ID].Power })
					return p
				}
				c.Until("a recorded GUID", 2*time.Minute, func() bool { return trust().GUID != "" })
				key := "hosts." + string(h.ID) + ".fencing.devices.bmc.address"
				mustRefuse(c, set(key, sim.ForeignBMC), "it has GUID")
				mustChange(c, forced(set(key, sim.ForeignBMC)))
				c.Until("distrust", time.Minute, func() bool { return trust().Distrust != "" })
				mustChange(c, forced(set(key, "10.1.99.98")))
				if c.Sleep(5 * time.Second); trust().Distrust == "" {
					c.Broken("an address that does not answer restored the trust")
				}
				mustChange(c, set(key, h.BMCAddress(1).String()))
				c.Until("trust", 10*time.Second, func() bool { return trust().WhyBlocked() == "" })
				h.PowerOff(false)
				c.Recovered(time.Minute, h.N())
			}})
		})
	}
}
