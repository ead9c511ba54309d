package membership

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestRemovalWaitsUntilItIsSafe(t *testing.T) {
	has := func(info haven.VMInfo) func(*ledger.State, *facts) {
		return func(_ *ledger.State, f *facts) { f.report.LastInventory.VMs = []haven.VMInfo{info} }
	}
	for name, c := range map[string]struct {
		change  func(*ledger.State, *facts)
		do      action
		waiting string
	}{
		"ready":                {func(*ledger.State, *facts) {}, finish, ""},
		"silent":               {func(_ *ledger.State, f *facts) { f.report = nil }, wait, "does not report"},
		"in another boot":      {func(_ *ledger.State, f *facts) { f.report.Boot = "a2" }, wait, "does not report"},
		"owns a VM":            {func(s *ledger.State, _ *facts) { s.VMs["vm"].Owner = "a" }, wait, "still on it: web"},
		"libvirt hangs":        {func(_ *ledger.State, f *facts) { f.report.LastInventory.Complete = false }, wait, "libvirt"},
		"runs a copy":          {has(haven.VMInfo{ID: "vm", State: haven.VMRunning}), wait, "a copy of web"},
		"has a paused copy":    {has(haven.VMInfo{ID: "vm", State: haven.VMPaused}), wait, "a copy of web"},
		"would start a copy":   {has(haven.VMInfo{ID: "vm", State: haven.VMShutOff, Autostart: true}), wait, "a copy of web"},
		"runs an unprotected":  {has(haven.VMInfo{ID: "other", State: haven.VMRunning, Autostart: true}), finish, ""},
		"is the only voter":    {func(_ *ledger.State, f *facts) { f.isMaster, f.inRaft, f.voters = true, true, 1 }, wait, "getting a vote"},
		"leads":                {func(_ *ledger.State, f *facts) { f.isMaster, f.inRaft = true, true }, handOver, ""},
		"votes":                {func(_ *ledger.State, f *facts) { f.inRaft = true }, wait, "its vote"},
		"declares a watchdog":  {func(s *ledger.State, _ *facts) { s.Hosts["a"].Watchdog.Bound = time.Minute }, wait, "watchdog"},
		"has not disarmed yet": {func(_ *ledger.State, f *facts) { f.report.Removable = false }, wait, "watchdog"},
		"died meanwhile":       {func(s *ledger.State, f *facts) { s.Hosts["a"].Proof, f.report = &haven.Proof{Boot: "a1"}, nil }, finish, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := ledger.New("c")
			s.Hosts["a"] = &ledger.Host{ID: "a", Boot: "a1", State: "sa", Removal: &ledger.Removal{By: "op"}}
			s.VMs["vm"] = &ledger.VM{ID: "vm", Name: "web", Owner: "b", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
			rep := &evidence.HostReport{LastInventory: haven.Inventory{Complete: true}}
			rep.Boot, rep.State, rep.Removable = "a1", "sa", true
			f := facts{report: rep, voters: 3, inventory: func(haven.HostID) haven.Inventory { return haven.Inventory{} }}
			c.change(s, &f)
			if got := plan(s, s.Hosts["a"], f); got.action != c.do || !strings.Contains(got.waiting, c.waiting) {
				t.Errorf("step %d, %q; want %d, %q", got.action, got.waiting, c.do, c.waiting)
			}
		})
	}
}

func TestHostListVersionIsThatOfItsLastChange(t *testing.T) {
	s := &ledger.Settings{Version: 4, History: []ledger.Revision{
		{Version: 1},
		{Version: 2, From: 1, Changes: []ledger.SettingChange{{Key: "hosts.b.address", New: "10.0.0.2"}}},
		{Version: 3, From: 2, Changes: []ledger.SettingChange{{Key: "hosts.b.fencing.devices.bmc.address", New: "10.1.0.2"}}},
		{Version: 4, From: 3, Changes: []ledger.SettingChange{{Key: "fencing.action", New: "off"}}},
	}}
	if got := hostListVersion(s); got != 2 {
		t.Errorf("the list is that of version %d, want 2", got)
	}
	if s.History = s.History[2:]; hostListVersion(s) != 3 {
		t.Errorf("with a short history it is that of version %d, want 3", hostListVersion(s))
	}
}
