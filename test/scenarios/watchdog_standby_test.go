//go:build lab

package scenarios

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/test/lab"
)

// pastDeadline is longer than an unfed watchdog with the fast timing can take to fire.
const pastDeadline = 20 * time.Second

// newWatchdogSite has the settings of 'haven init --watchdog', with the lab's device and the fence action off.
func newWatchdogSite(t *testing.T, hosts int) *site {
	t.Helper()
	_, terms, _ := strings.Cut(strings.TrimSuffix(doctor.FastWatchdog.Setting(0), "}"), "device: auto, ")
	s := newSite(t, options{
		hosts: hosts, watchdog: terms,
		more: "response: {shutdown: {restart_after: 10m, fence: true}}\nrestart: {start_guard: enforce}",
	})
	s.whole()
	s.installHooks()
	s.reloadHooks()
	s.armed()
	return s
}

// nobodyWasReset checks that no watchdog has fired, and that the guests still write in their first boot.
func (s *site) nobodyWasReset(guests []*lab.Guest) {
	s.t.Helper()
	for _, h := range s.lab.Hosts() {
		if !firedNever(s, h) {
			s.t.Fatalf("P12: the watchdog has reset %s", h.Name)
		}
	}
	s.untouched(time.Second, 1, guests)
}

func TestDisarmedClusterOutlastsSwitchOutage(t *testing.T) {
	s := newWatchdogSite(t, 3)
	h := s.slave()
	guests := s.guests(h, "a")
	s.says(h, "All watchdogs are stopped", "disarm", "--reason", "work on the switch")

	s.ok(s.lab.SwitchOff())
	s.ok(s.lab.StorageAll(t.Context(), lab.StorageHang))
	time.Sleep(pastDeadline)
	s.ok(s.lab.StorageAll(t.Context(), lab.StorageOK))
	s.ok(s.lab.SwitchOn(t.Context()))
	s.nobodyWasReset(guests)

	ask(s, time.Minute, "/v1/status", "all hosts", func(st client.Status) bool { return !st.Stale && st.HostsUp == st.Hosts })
	s.says(h, "Recovery is armed", "arm")
	s.armed()
}

func TestStoppingTheHelperOfACrashedAgentResetsNothing(t *testing.T) {
	s := newWatchdogSite(t, 3)
	h := s.slave()
	guests := s.guests(h, "a")
	s.ok(h.Hold(t.Context(), "havend"))
	s.verdictAmong(time.Minute, h, []haven.Verdict{haven.VerdictAgentDown}, h)
	s.stopProgram(h, "haven-helper")
	if status, err := h.WatchdogStatus(t.Context()); err != nil || status.Running {
		t.Fatalf("the watchdog after the stop: %+v, %v", status, err)
	}
	s.writingOn(pastDeadline, guests...)
	s.nobodyWasReset(guests)

	s.ok(h.Start(t.Context(), "haven-helper"))
	s.ok(h.Start(t.Context(), "havend"))
	s.armed()
	s.nobodyWasReset(guests)
}

func TestMasterWithFullDiskIsNotReset(t *testing.T) {
	s := newWatchdogSite(t, 3)
	h := s.slave()
	s.stopProgram(h, "havend")
	// The shell's working directory stays on the file system that the mount hides.
	s.shellOn(h, "cd "+lab.HostDataDir+"; mount -t tmpfs -o size=16m,mode=700 small "+lab.HostDataDir+"; cp -a --sparse=always . "+lab.HostDataDir)
	s.ok(h.Start(t.Context(), "havend"))
	s.whole()
	guests := s.guests(h, "a")
	s.says(h, "", "raft", "transfer", h.Name)
	ask(s, time.Minute, "/v1/status", "the new master", func(st client.Status) bool { return !st.Stale && st.Master == haven.HostID(h.Name) })
	s.armed()
	agent, err := h.Program(t.Context(), "havend")
	s.ok(err)

	s.eventually(time.Minute, "the agent to end", func() bool {
		s.shellOn(h, "cat /dev/zero >>"+lab.HostDataDir+"/filler || true")
		// Each command makes the Raft log grow, and fails once that needs more space.
		_, _ = h.Exec(t.Context(), binaries+"/haven", "arm", "--reason", strings.Repeat("x", 200))
		now, err := h.Program(t.Context(), "havend")
		return err == nil && now.PID != agent.PID
	})
	s.writingOn(pastDeadline, guests...)
	s.verdictAmong(time.Minute, h, []haven.Verdict{haven.VerdictAgentDown, haven.VerdictStopped}, h)
	s.nobodyWasReset(guests)

	s.shellOn(h, "rm "+lab.HostDataDir+"/filler")
	s.armed()
}

func TestLastHostOutlastsStorageStall(t *testing.T) {
	s := newWatchdogSite(t, 2)
	last, other := s.paired()
	guests := s.guests(last, "a")
	s.ok(other.CutPower(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s.ok(last.WaitWatchdog(ctx, false))

	s.ok(last.Storage(t.Context(), lab.StorageHang))
	time.Sleep(pastDeadline)
	s.ok(last.Storage(t.Context(), lab.StorageOK))
	s.nobodyWasReset(guests)

	s.ok(other.PowerOn(t.Context()))
	s.ok(other.WaitReady(t.Context()))
	s.armed()
}
