package sim_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

const serverPOST = 90 * time.Second

// reader is an operator who gets the messages for people of a cluster with the settings of "haven init".
type reader struct {
	*desk
	box *mailbox
}

func withMessages(t *testing.T, hosts int, change func(*sim.Scenario), script func(reader)) {
	t.Helper()
	box := &mailbox{}
	whenReady(t, func(s *sim.Scenario) {
		installed(hosts, setup.Plan{})(s)
		if change != nil {
			change(s)
		}
		wrap := s.Wrap
		s.Wrap = func(h *sim.Host, deps *agent.Deps) {
			if wrap != nil {
				wrap(h, deps)
			}
			box.wrap(h, deps)
		}
	}, func(d *desk) {
		for _, h := range d.Hosts() {
			h.SetHardware(sim.Hardware{POST: serverPOST})
		}
		d.Sleep(15 * time.Second)
		box.take()
		script(reader{d, box})
	})
}

// firstMessage returns the oldest message that reads has not checked yet, or "".
func (r reader) firstMessage() string {
	r.box.mu.Lock()
	defer r.box.mu.Unlock()
	if len(r.box.events) == 0 {
		return ""
	}
	return showMessage(r.box.events[0])
}

// reads checks that the messages since the last call match the patterns, one each.
func (r reader) reads(patterns ...string) {
	got := r.box.take()
	ok := len(got) == len(patterns)
	var shown string
	for i, e := range got {
		shown += "\n    " + e.Time.UTC().Format(time.TimeOnly) + " " + showMessage(e)
		ok = ok && regexp.MustCompile(r.fill(patterns[i])).MatchString(showMessage(e)) && e.Thread() == got[0].Thread()
	}
	if r.Note(nil, "messages:"+shown); !ok {
		r.Broken("want one conversation with the messages %q, got:%s", patterns, shown)
	}
}

const (
	failoverBegins = `^CRITICAL \[incident-opened\] {host} .*; 1 VM is (presumed down|down|starting) .* Nothing yet`
	allIsWell      = `^INFO .* Resolved: .* Now: All \d hosts are healthy`
)

func TestMessagesOfTwoPanics(t *testing.T) {
	withMessages(t, 3, nil, func(r reader) {
		r.h.Panic()
		r.Sleep(serverPOST + 3*time.Minute)
		r.reads(failoverBegins, `^INFO \[incident-closed\] {host} failed and was fenced; all 3 protected VMs run .* Nothing yet: Haven`, allIsWell)

		r.expect("haven vm migrate {vm} {host} --wait", 0)
		r.h.Panic()
		r.Sleep(10 * time.Minute)
		r.reads(failoverBegins, `^CRITICAL .* {host} stays off because .* haven fence on {host}$`)

		r.expect("haven fence on {host}", 0)
		r.Sleep(time.Second)
		r.reads(`\[operator-acted\] .* powered on {host}`)
		r.Sleep(serverPOST + 3*time.Minute)
		r.reads(allIsWell)
	})
}

func TestProgramsGetNoAlarmWhileAHostBoots(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.h.SetHardware(sim.Hardware{POST: serverPOST})
		for _, want := range []int{0, 1} { // After the second panic, the host stays off.
			d.h.Panic()
			d.Sleep(serverPOST + time.Minute)
			if alarms := d.mail.take(notify.KindNotReady); len(alarms) != want {
				d.Broken("want %d alarms, got %+v", want, alarms)
			}
		}
	})
}

func TestMaintenanceSendsNoMessageUntilItIsForgotten(t *testing.T) {
	withMessages(t, 3, nil, func(r reader) {
		r.expect("haven maintenance on {host} --migrate --wait", 0)
		r.h.Halt()
		r.Sleep(5 * time.Minute)
		r.h.PowerOn()
		r.Sleep(serverPOST + time.Minute)
		r.reads()
		if testing.Short() {
			return
		}
		r.h.Halt()
		r.Sleep(time.Hour)
		r.reads(`^WARNING \[failover-not-ready\] {host} is in maintenance.* haven maintenance off {host}$`)
	})
}

func TestMessagesOfBlackoutWithLateStorage(t *testing.T) {
	withMessages(t, 3, func(s *sim.Scenario) { s.VMs = 5 }, func(r reader) {
		for _, h := range r.Hosts() {
			h.PowerOff(true)
			r.DelayMounts(h, true)
		}
		r.Sleep(time.Minute)
		for _, h := range r.Hosts() {
			r.After(time.Duration(h.N()*h.N())*5*time.Second, h.PowerOn)
		}
		r.Sleep(serverPOST + 90*time.Second)
		r.expect("haven status", 0, "^The whole cluster went down; 5 VMs are down: /shared is not mounted on kvm-1, kvm-2 and kvm-3\\. ACTION", "!vm1 did not start|vm retry|again to start|repair the storage")
		r.Sleep(20 * time.Second)
		for _, h := range r.Hosts() {
			r.After(time.Duration(h.N())*4*time.Second, func() { r.DelayMounts(h, false) })
		}
		r.Sleep(5 * time.Minute)
		r.reads(`^CRITICAL \[cluster-outage\] The whole cluster went down.* /shared is not mounted .* mount /shared \| [^|]* Check the power and console of kvm-3`, `^INFO \[cluster-outage-over\] .* 5 VMs .* restarted`)
		r.expect("haven status", 0, "RESOLVED: The whole cluster went down", "!RESOLVED: kvm")
		r.expect("haven incidents", 0, "The whole cluster went down", "kvm-3 came back late from the outage", "!stopped reporting")
	})
}

func TestMessagesOfSiteEvents(t *testing.T) {
	for name, script := range map[string]func(reader){
		"a pulled plug": func(r reader) {
			r.h.PowerOff(true)
			r.Sleep(5 * time.Minute)
			r.reads(`^CRITICAL \[incident-opened\]`, `^CRITICAL \[action-required\] .* haven fence confirm {host}$`)
		},
		"two hosts panic": func(r reader) {
			for _, h := range r.allBut(r.at)[:2] {
				h.Panic()
				r.Sleep(time.Second)
			}
			r.Sleep(serverPOST + 3*time.Minute)
			severity := `^INFO`
			if strings.Contains(r.firstMessage(), "does not respond") {
				severity = `^(INFO|WARNING)` // That host was only suspected then, and the first report of a failure is a warning.
			}
			r.reads(`^CRITICAL`, severity+` .* so Haven fenced it.* so Haven fenced it`, allIsWell)
		},
		"the storage is away": func(r reader) {
			r.AllStores(sim.StoreHangs)
			r.Sleep(3 * time.Minute)
			r.AllStores("")
			r.Sleep(3 * time.Minute)
			r.reads(`^CRITICAL \[brake-holds\] .*Shared storage is down`, allIsWell)
		},
		"all BMCs are unreachable": func(r reader) {
			for _, h := range r.Hosts() {
				r.BMCPort(h, true)
			}
			r.Sleep(12 * time.Minute)
			for _, h := range r.Hosts() {
				r.BMCPort(h, false)
			}
			r.Sleep(5 * time.Minute)
			r.reads(`^CRITICAL \[fence-device-failed\] .* is unreachable`, allIsWell)
		},
		"the switch reboots, and the chat is behind it": func(r reader) {
			r.box.down.Store(true)
			for _, h := range r.Hosts() {
				r.Silence(h, true)
			}
			r.Sleep(100 * time.Second)
			for _, h := range r.Hosts() {
				r.Silence(h, false)
			}
			r.Sleep(10 * time.Second)
			r.box.down.Store(false)
			r.Sleep(6 * time.Minute)
			r.reads()
		},
		"the quorum is lost": func(r reader) {
			lost := r.allBut(r.at)[:3]
			for _, h := range lost {
				h.KillAgent()
			}
			r.Sleep(2 * time.Minute)
			for _, h := range lost {
				h.StartAgent()
			}
			r.Sleep(3 * time.Minute)
			r.reads(`^CRITICAL .* Quorum is lost`, `^INFO .* Resolved: Quorum is lost .* has a master again`)
		},
		"a new master ends what the last one began": func(r reader) {
			r.h.KillAgent()
			r.Sleep(time.Minute)
			restartAgent(r.Cluster, r.at)
			r.Sleep(3 * time.Minute)
			r.h.StartAgent()
			r.Sleep(2 * time.Minute)
			r.reads(`The agent on {host} is down.* systemctl start havend$`, allIsWell)
		},
	} {
		t.Run(name, func(t *testing.T) { withMessages(t, 5, nil, script) })
	}
}

// The second host takes the quorum with it. Once the first has booted, the second may be booting too, as after a power cut.
func TestMessagesOfAHangWhileVMsAreDown(t *testing.T) {
	withMessages(t, 3, nil, func(r reader) {
		hung := otherThan(r.Cluster, r.h)
		lastMessage := func(pattern string) {
			got := r.box.take()
			if len(got) == 0 || !regexp.MustCompile(r.fill(pattern)).MatchString(showMessage(got[len(got)-1])) {
				r.Broken("want a last message like %q, got %+v", pattern, got)
			}
		}
		pinVM(r.desk)
		r.h.PowerOff(false)
		r.Sleep(time.Minute)
		hung.Freeze(true)
		r.Sleep(time.Minute)
		lastMessage(fmt.Sprintf(`Quorum is lost.* 1 VM \({vm}\) was last known to be down\. 1 VM \(vm%d\) was on an unreachable host`, hung.N()))

		r.h.PowerOn()
		r.Sleep(serverPOST + 4*time.Minute)
		powerOff := "haven fence off " + string(hung.ID)
		r.expect("haven status", 0, "its VMs wait for about .* "+powerOff, "!Nothing yet")
		lastMessage(`^\w+ \[[\w-]+\] ` + string(hung.ID) + ` .*` + powerOff + `$`)

		r.h = hung
		r.follow(powerOff, true)
		r.Recovered(30*time.Second, hung.N())
	})
}

// No ledger records the message about a lost quorum. Its end is reported once, also if its sender has restarted.
func TestEndOfLostQuorumIsReportedAfterARestart(t *testing.T) {
	for name, tt := range map[string]struct{ fullDisk, reboots, chatDown bool }{
		"the agent restarts, and could not write to its disk": {fullDisk: true},
		"the agent restarts again while the end is queued":    {chatDown: true},
		"the host reboots once its disk has room again":       {fullDisk: true, reboots: true},
		"the host reboots": {reboots: true},
	} {
		t.Run(name, func(t *testing.T) {
			withMessages(t, 3, func(s *sim.Scenario) { s.VMs = 1 }, func(r reader) {
				sender := r.At(3)
				for _, h := range r.allBut(sender) {
					h.KillAgent()
				}
				sender.FillDisk(tt.fullDisk)
				r.Sleep(2 * time.Minute)
				r.box.take()
				sender.KillAgent()
				sender.FillDisk(false)
				if tt.reboots && tt.fullDisk {
					sender.StartAgent()
					r.Sleep(5 * time.Second)
				}
				if tt.reboots {
					sender.PowerOff(false)
					sender.PowerOn()
					r.Until("its boot", 2*serverPOST, func() bool { return sender.Boot() != "" })
				}
				r.box.down.Store(tt.chatDown)
				for _, h := range r.Hosts() {
					h.StartAgent()
				}
				if tt.chatDown {
					r.Sleep(2 * time.Minute)
					restartAgent(r.Cluster, sender)
					r.box.down.Store(false)
				}
				r.Sleep(4 * time.Minute)
				r.reads(`^INFO .* Resolved: Quorum is lost .* has a master again`)
				restartAgent(r.Cluster, sender)
				r.Sleep(2 * time.Minute)
				r.reads()
			})
		})
	}
}
