package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// expectNoMail fails if a notification of one of these kinds was sent.
func (d *desk) expectNoMail(kinds ...string) {
	d.mail.mu.Lock()
	defer d.mail.mu.Unlock()
	for _, e := range d.mail.events {
		for _, kind := range kinds {
			if e.Kind == kind {
				d.Broken("a mail says: %s", e.Text)
			}
		}
	}
}

func TestStatusOfTwoHosts(t *testing.T) {
	for name, script := range map[string]func(*desk){
		"one is unplugged": func(d *desk) {
			d.h.PowerOff(true)
			d.Sleep(time.Minute)
			d.expect("haven status", 0, `^{host} has failed; 1 VM is down\.`, "haven fence confirm {host}", "!cut off|isolated|keep running|no majority")
			d.expectNoMail(notify.KindCutOff, notify.KindIsolated)
		},
		"one is shut down": func(d *desk) {
			d.h.Halt()
			d.Sleep(time.Minute)
			d.expect("haven status", 0, `^{host} was shut down; `, "!cut off|isolated|keep running")
		},
		"one agent is stopped": func(d *desk) {
			d.h.StopAgent()
			d.Sleep(90 * time.Second)
			d.expect("haven status", 0, `^The agent on {host} is stopped; all 2 protected VMs run\.`, "!PROBLEM")
			if out := d.expect("haven status --verbose", 0, "!storage is down"); strings.Count(out, "PROBLEM") != 1 {
				d.Broken("want one problem")
			}
		},
		"one is in maintenance": func(d *desk) {
			d.expect("haven maintenance on {host} --migrate", 0)
			d.Sleep(90 * time.Second)
			d.expect("haven status", 0, `^{host} is in maintenance; all 2 protected VMs run\. PLANNED`, "may stay down", "!PROBLEM")
			d.mail.mu.Lock()
			defer d.mail.mu.Unlock()
			if !slices.ContainsFunc(d.mail.events, func(e notify.Event) bool { return strings.Contains(e.Title, "limited during the maintenance") }) {
				d.Broken("no mail names the maintenance: %+v", d.mail.events)
			}
		},
		"the cable is cut": func(d *desk) {
			d.Isolate(d.h, true)
			d.Sleep(time.Minute)
			d.expect("haven status", 0, `^{host} and kvm-\d cannot reach each other; all 2 protected VMs run\.`, `\({vm}\) is left running`)
			d.expect("haven vms", 0, `{vm} running \(by heartbeat\)`, "!unknown|owned")
			d.h.Machine.UserStop(d.vm(), false)
			d.Sleep(10 * time.Second)
			d.expect("haven status", 0, `; 1 VM is down`, `\({vm}\) has stopped there`)
		},
	} {
		t.Run(name, func(t *testing.T) { whenReady(t, installed(2, setup.Plan{}), script) })
	}
}

// The master is frozen while a host dies. That host's last heartbeat is new to the master when it thaws.
func TestOldHeartbeatIsNotCountedAsRunning(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		others := slices.DeleteFunc(slices.Clone(d.Hosts()), func(h *sim.Host) bool { return h == d.at })
		for _, h := range others {
			d.Isolate(h, true)
		}
		d.at.Freeze(true)
		d.Sleep(10 * time.Second)
		d.h.PowerOff(true)
		d.Sleep(50 * time.Second)
		d.at.Freeze(false)
		for _, h := range others {
			d.Isolate(h, false)
		}
		for range 40 {
			d.Sleep(250 * time.Millisecond)
			d.expect("haven status", 0, "!3 of 3 protected VMs running")
		}
	})
}

func TestStatusAfterClusterShutdown(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		if err := d.Operate(client.PathShutdown, client.Act{Reason: "battery low"}); err != nil {
			d.Broken("%v", err)
		}
		d.Sleep(10 * time.Minute)
		d.at = d.At(1)
		d.at.PowerOn()
		d.Sleep(40 * time.Second)
		d.expect("haven status", 0, `^kvm-1 has no quorum, and waits for kvm-2 and kvm-3; no VM runs on this host\.`, "!ledger|keep running")
		d.At(2).PowerOn()
		d.Sleep(time.Minute)
		d.expect("haven status --verbose", 0, `^The cluster is starting after its shutdown, and waits for kvm-3; 3 VMs are down\. PLANNED`,
			`or in \d min.* at the latest.* haven cluster start`, "!armed and ready|maintenance off|WARNING|PROBLEM")
		d.expect("haven explain vm1", 0, "haven cluster start")
		d.expect("haven explain kvm-1", 0, "haven cluster start")
		d.At(2).HangLibvirt(true)
		d.Sleep(30 * time.Second)
		d.expect("haven status", 0, `not ready: kvm-2 \(libvirt`)
		d.At(2).HangLibvirt(false)
		d.expect("haven cluster start", 0)
		d.Recovered(time.Minute, 1, 2, 3)
	})
}

func TestRollReadsAsPlannedWork(t *testing.T) {
	whenReady(t, func(s *sim.Scenario) {
		installed(3, setup.Plan{})(s)
		s.BootTakes = 50 * time.Second
	}, func(d *desk) {
		d.expect(fullRoll+" --detach", 0)
		for range 10 {
			d.Sleep(10 * time.Second)
			d.expect("haven status", 0, `^A roll is working on kvm-\d; .* PLANNED`, "!would not work|PROBLEM|WARNING|maintenance off")
		}
		d.expectNoMail(notify.KindNotReady)
	})
}

func TestMigratingVMsCountAsRunning(t *testing.T) {
	for name, tt := range map[string]struct {
		command string
		lasts   time.Duration
	}{
		"maintenance": {"haven maintenance on {host} --migrate", 30 * time.Second},
		"roll":        {fullRoll + " --detach", 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, func(s *sim.Scenario) {
				installed(3, setup.Plan{})(s)
				s.VMs, s.BootTakes = 6, 10*time.Second
			}, func(d *desk) {
				d.expect(tt.command, 0)
				moved := false
				for end := d.Now() + tt.lasts; d.Now() < end; d.Sleep(20 * time.Millisecond) {
					moved = moved || !slices.Contains(d.World.RunsOn(d.vm()), d.h.ID)
					master := d.Master()
					if master == nil {
						continue
					}
					if st, err := d.Status(master); err == nil && !st.Stale && st.VMsUp < st.VMs {
						d.Broken("the status says: %s", st.Sentence)
						return
					}
				}
				if !moved {
					d.Broken("no VM has left %s", d.h.ID)
				}
			})
		})
	}
}

func TestStatusWarnsOfAFailingNotificationTarget(t *testing.T) {
	withMessages(t, 3, nil, func(r reader) {
		const test = "haven notify test --target ops"
		r.box.down.Store(true)
		r.expect("haven disarm --reason test", 0)
		r.expect("haven arm", 0)
		r.Sleep(2 * time.Minute)
		r.expect("haven status --check", 0, "WARNING: Notifications to ops fail .* Then run on "+string(r.at.ID)+": "+test)
		r.expect("haven status --nagios", 1, "^HAVEN WARNING: Notifications to ops fail")
		r.box.down.Store(false)
		r.expect(test, 0)
		r.expect("haven status", 0, "!Notifications")
	})
}

func TestIncidentKeepsItsOutcome(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		var targets []*sim.Host
		for on := d.h; len(targets) < 2; targets = append(targets, on) {
			on.PowerOff(false)
			d.Sleep(30 * time.Second)
			on.PowerOn()
			d.Sleep(time.Minute)
			on = d.Host(d.World.RunsOn(d.vm())[0])
		}
		d.h.HangLibvirt(true)
		d.Sleep(time.Minute)
		d.expect("haven status", 0, `PROBLEM .* RESOLVED: {host} lost power [^:]*\({vm}\) restarted on `+string(targets[0].ID)+` within \d+ s`,
			"!changed since", "!RESOLVED.*PROBLEM")
	})
}

func TestRepairedBMCIsSoonTrustedAgain(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		for _, h := range d.Hosts() {
			d.CutFromBMCs(h, true)
		}
		d.await([]any{client.CauseFenceDevice}, true)
		d.Sleep(15 * time.Second) // All tests of this round have failed.
		for _, h := range d.Hosts() {
			d.CutFromBMCs(h, false)
		}
		d.Sleep(statusSettles)
		d.expect("haven status", 0, "!unreachable")
	})
}
