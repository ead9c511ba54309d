package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// script runs lines of a script, and fails at the first violated safety rule.
func (w *world) script(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if err := w.do(strings.Fields(line)); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if len(w.violations) > 0 {
			t.Fatalf("%q: %v", line, w.violations)
		}
	}
}

// worldWithLog returns a world, and a function that counts the lines of its log that contain a text.
func worldWithLog() (*world, func(part string) int) {
	w := newWorld()
	var lines []string
	w.log = func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	return w, func(part string) (n int) {
		for _, l := range lines {
			if strings.Contains(l, part) {
				n++
			}
		}
		return n
	}
}

func (w *world) ownerOf(name string) string {
	vm := w.state.VMs[vmID(name)]
	return fmt.Sprintf("%s %s", vm.Phase, vm.Owner)
}

// A fenced host comes back as the only one with room. It gets the VM once it has registered and reported that it does
// not run the VM. With manual release it also waits for an operator, whichever host is master.
func TestFencedHostGetsVMsOnlyAfterItsReportAndRelease(t *testing.T) {
	for _, manual := range []bool{false, true} {
		t.Run(fmt.Sprintf("manual %v", manual), func(t *testing.T) {
			w, logged := worldWithLog()
			w.script(t, "cluster a b c", "vm web a")
			w.cfg.editHost("a", func(hc *HostConfig) { hc.ManualRelease = manual })
			w.m = New(w.cfg)
			w.script(t, "run 1s", "memory b 0", "memory c 0", "silent a", "verdict a failed", "run 20s")
			if got := w.ownerOf("web"); got != "freed a" || !w.state.Hosts["a"].HasProof() {
				t.Fatalf("after the fence: %s", got)
			}
			// It has booted, but its agent does not reach the master yet. Then it is registered, but does not list its
			// VMs.
			w.bootHost(w.hosts["a"])
			w.hosts["a"].ignoresRequests = true
			w.script(t, "run 30s")
			if got := w.ownerOf("web"); got != "freed a" {
				t.Fatalf("while it is not registered: %s", got)
			}
			w.script(t, "heard a")
			w.hosts["a"].ignoresRequests = true
			w.script(t, "run 30s")
			if got := w.ownerOf("web"); got != "freed a" {
				t.Fatalf("before its report: %s", got)
			}
			w.hosts["a"].ignoresRequests = false
			w.script(t, "run 30s")
			if !manual {
				if got := w.ownerOf("web"); got != "owned a" {
					t.Errorf("after its report: %s", got)
				}
				return
			}
			for range 2 {
				if got := w.ownerOf("web"); got != "freed a" || logged("alarm awaits-release") == 0 {
					t.Fatalf("before the release: %s, reported %d times", got, logged("alarm awaits-release"))
				}
				w.script(t, "master", "run 2m")
			}
			if err := w.apply(ledger.ReleaseFenced{Host: "a", Incident: w.state.Hosts["a"].Fenced.Incident, By: "maria", At: w.now}); err != nil {
				t.Fatal(err)
			}
			w.script(t, "run 30s")
			if got := w.ownerOf("web"); got != "owned a" {
				t.Errorf("after the release: %s", got)
			}
		})
	}
}

// P2: no master powers off a host whose device seems to belong to another host, until that is resolved. The problem is
// reported.
func TestHostWithADoubtfulDeviceIsNotFenced(t *testing.T) {
	doubt := ledger.DoubtDevices{Host: "a", Doubts: []ledger.DeviceDoubt{{Device: "bmc", GUID: "ff00", Why: "its GUID ff00 is not the UUID a123 of a"}}}
	distrust := ledger.LearnPower{Host: "a", GUID: "a123", Distrust: "it reported off while the host was running"}
	t.Run("doubted", func(t *testing.T) {
		checkHostIsNotFenced(t, doubt, "device bmc: its GUID ff00 is not the UUID a123 of a")
	})
	t.Run("distrusted", func(t *testing.T) {
		checkHostIsNotFenced(t, distrust, "its fence device is not trusted: it reported off while the host was running")
	})
}

func checkHostIsNotFenced(t *testing.T, command ledger.Command, why string) {
	w, logged := worldWithLog()
	w.script(t, "cluster a b c", "vm web a", "run 1s")
	if err := w.apply(command); err != nil {
		t.Fatal(err)
	}
	w.script(t, "run 1s")
	if logged("alarm fence-device-mismatch: a: "+why) != 1 {
		t.Error("the mismatch was not reported before the failure")
	}
	w.script(t, "silent a", "verdict a failed", "run 1m", "master", "run 10m")
	if n := logged("action power off"); n != 0 {
		t.Fatalf("%d power-offs", n)
	}
	in := w.state.OpenIncidents()[0]
	if in.Hold.Reason != haven.HoldIdentity || !strings.Contains(in.Hold.Detail, why) || logged("alarm hold-lasts") == 0 {
		t.Errorf("hold %+v", in.Hold)
	}
	if err := w.apply(ledger.LearnPower{Host: "a", By: "maria", NewClearCount: 1, At: w.now}); err != nil {
		t.Fatal(err)
	}
	w.script(t, "run 1m")
	if got := w.ownerOf("web"); logged("action power off a") != 1 || got == "freed a" || strings.HasSuffix(got, " a") {
		t.Errorf("after the operator cleared it: %d power-offs, web is %s", logged("action power off a"), got)
	}
}

// The action is reboot, and Haven had also decided to power the host off.
func TestHostThatAnOperatorPoweredOffStaysOff(t *testing.T) {
	for _, operator := range []bool{false, true} {
		w, logged := worldWithLog()
		w.script(t, "cluster a b c", "vm web a", "run 1s")
		w.cfg.Action = haven.ActionReboot
		w.m = New(w.cfg)
		if operator {
			if err := w.apply(ledger.RecordAct{Action: haven.ActionOff, Host: "a", By: "maria", Reason: "it burns", At: w.now}); err != nil {
				t.Fatal(err)
			}
		}
		w.script(t, "silent a", "verdict a failed", "run 5m")
		if got := w.ownerOf("web"); got == "freed a" || strings.HasSuffix(got, " a") {
			t.Fatalf("web is %s", got)
		}
		if on := logged("action switch on a") > 0; on == operator {
			t.Errorf("powered off by an operator: %v; switched on: %v", operator, on)
		}
		if why := w.m.fencing.whyStaysOff(w.state, w.state.Hosts["a"], &ledger.Incident{Host: "a", OpenedAt: w.now.Add(-5 * time.Minute)}); strings.Contains(why, "powered off by maria") != operator {
			t.Errorf("powered off by an operator: %v; reason to stay off: %q", operator, why)
		}
	}
}

// P6: of simultaneous incidents, exactly as many hosts are powered off as the limit allows, however often the master
// changes. Power-offs that have begun are continued.
func TestPowerOffLimitHoldsAcrossMasters(t *testing.T) {
	for limit := 1; limit <= 3; limit++ {
		for _, changes := range []int{0, 1, 5} {
			t.Run(fmt.Sprintf("limit %d, %d changes", limit, changes), func(t *testing.T) {
				w, logged := worldWithLog()
				w.script(t, "cluster a b c d e f g h", fmt.Sprintf("cap %d", limit), "run 1s", "bmc fails 3s")
				w.script(t, "silent a", "silent b", "silent c", "verdict a failed", "verdict b failed", "verdict c failed", "run 1500ms")
				for range changes {
					w.script(t, "master", "run 2500ms") // in the middle of a fence
				}
				w.script(t, "run 5m")
				poweredOff, held := 0, 0
				for _, id := range []string{"a", "b", "c"} {
					if logged("action power off "+id) > 0 {
						poweredOff++
					}
				}
				for _, in := range w.state.OpenIncidents() {
					if in.Hold.Reason == haven.HoldCap {
						held++
					}
				}
				if poweredOff != limit || held != 3-limit || len(w.state.Fences) != limit {
					t.Errorf("%d hosts were powered off, %d are held, %d are counted", poweredOff, held, len(w.state.Fences))
				}
				w.script(t, "master", "bmc off 2s", "run 6m")
				for _, id := range []haven.HostID{"a", "b", "c"} {
					if proved := w.state.Hosts[id].HasProof(); proved != (logged("action power off "+string(id)) > 0) {
						t.Errorf("%s: confirmed off: %v", id, proved)
					}
				}
				if len(w.state.Fences) != limit {
					t.Errorf("%d are counted at the end", len(w.state.Fences))
				}
			})
		}
	}
}

// A host's own limit replaces the default for hosts, but never allows more than the cluster's limit.
func TestHostPowerOffLimitOverridesTheDefault(t *testing.T) {
	w, logged := worldWithLog()
	w.cfg.PowerOffLimit = fencing.Limit{Count: 5, Window: 24 * time.Hour}
	w.cfg.HostPowerOffLimit = fencing.Limit{Count: 3, Window: 24 * time.Hour}
	w.cfg.editHost("a", func(hc *HostConfig) { hc.PowerOffLimit = &fencing.Limit{Count: 1, Window: 24 * time.Hour} })
	w.cfg.editHost("b", func(hc *HostConfig) { hc.PowerOffLimit = &fencing.Limit{Window: 24 * time.Hour} })
	w.m = New(w.cfg)
	w.script(t, "cluster a b c d", "run 1s")
	for _, id := range []string{"a", "a", "b", "b", "b", "b", "c"} {
		w.script(t, "silent "+id, "verdict "+id+" failed", "run 20s", "boot "+id, "heard "+id, "run 20s")
	}
	for id, want := range map[string]int{"a": 1, "b": 4, "c": 0} {
		if got := logged("action power off " + id); got != want {
			t.Errorf("%s was powered off %d times, want %d", id, got, want)
		}
	}
}

// P9: a hold's text about the watchdog stays current, whichever host is master. An operator should neither wait for a
// proof that cannot come, nor preempt one that will. The updates neither flood the ledger nor begin a new hold.
func TestHoldReportsTheCurrentWatchdogState(t *testing.T) {
	w, logged := worldWithLog()
	w.script(t, "cluster a b c", "vm web a", "run 1s", "watchdog a armed", "silent a", "verdict a failed", "bmc fails", "run 100s")
	h := w.hosts["a"]
	hold := func() haven.Hold { return w.state.Incidents[w.state.Hosts["a"].Incident].Hold }
	awaited := h.watchdog
	if got := hold(); got.Reason != haven.HoldFenceBlocked || !strings.Contains(got.Detail, awaited) {
		t.Fatalf("%+v", got)
	}
	w.script(t, "watchdog a uncountable")
	uncountable := h.watchdog
	for _, tc := range []struct{ name, want, other string }{
		{"nobody reads the store", uncountable, awaited},
		{"it is read again", awaited, uncountable},
	} {
		h.watchdog = tc.want
		w.m = New(w.cfg) // another master, which begins the fence again
		w.script(t, "run 6s")
		h.watchdog = tc.other // the state changes in between
		w.script(t, "run 6s")
		h.watchdog = tc.want
		w.script(t, "run 11s")
		if got := hold().Detail; !strings.Contains(got, tc.want) || strings.Contains(got, tc.other) || strings.Count(got, "its watchdog") != 1 {
			t.Errorf("%s: %s", tc.name, got)
		}
	}
	since := hold().Since
	before, notices := logged("held: fence-blocked"), logged("alarm fence-blocked")
	for i := range 200 { // it flaps
		h.watchdog = []string{awaited, uncountable}[i%2]
		w.script(t, "run 100ms")
	}
	if n := logged("held: fence-blocked") - before; n < 2 || n > 6 {
		t.Errorf("%d entries in 20 s", n)
	}
	if n := logged("alarm fence-blocked") - notices; n > 1 || n == 0 && !hold().Since.Equal(since) {
		t.Errorf("%d alarms; held since %s, %s", n, since, hold().Since)
	}
}
