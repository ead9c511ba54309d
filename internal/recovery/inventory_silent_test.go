package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// TestRestartInPlaceSkipsOnlyAGuardedSilentHost guards P1 and P12: when a VM restarts although a host is alive and does not report.
func TestRestartInPlaceSkipsOnlyAGuardedSilentHost(t *testing.T) {
	web := vmID("web")
	sees := func(kind haven.EvidenceKind) func(*world, *HostView) {
		return func(_ *world, v *HostView) {
			v.Evidence = append(v.Evidence, haven.Evidence{Kind: kind, Observer: "c", Value: haven.Yes})
		}
	}
	alive := func(w *world, v *HostView) {
		v.Verdict, v.Evidence[2].Value = haven.VerdictAgentDown, haven.Yes
		w.state.Hosts["d"].Guard = ledger.Guard{Boot: v.Boot, Enforced: true}
	}
	for _, tc := range []struct {
		name   string
		cfg    func(*Config)
		change func(*world, *HostView)
		starts bool
	}{
		{"kernel answers", nil, nil, true},
		{"helper answers", nil, sees(haven.EvidenceProbeHelper), true},
		{"its own VMs write", nil, sees(haven.EvidenceDisk), true},
		{"its last host was removed", nil, func(w *world, _ *HostView) { w.state.VMs[web].LastHost = "gone" }, false},
		{"agent answers", nil, sees(haven.EvidenceProbeAgent), false},
		{"heartbeat moves for another host", nil, sees(haven.EvidenceHelperHeartbeat), false},
		{"strict", func(c *Config) { c.WaitForDark = true }, nil, false},
		{"no guard", nil, func(w *world, _ *HostView) { w.state.Hosts["d"].Guard.Enforced = false }, false},
		{"unreadable store", nil, func(_ *world, v *HostView) { v.Observed.HeartbeatsStopped = false }, false},
		{"heartbeat lists it", nil, func(_ *world, v *HostView) { v.Observed.Heartbeats[0].VMs = []haven.VMID{web} }, false},
		{"incomplete heartbeat", nil, func(_ *world, v *HostView) { v.Observed.Heartbeats[0].Complete = false }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := darkWorld(t, tc.cfg, func(w *world, v *HostView) {
				alive(w, v)
				if tc.change != nil {
					tc.change(w, v)
				}
			})
			info := w.hosts["a"].vms[web]
			info.State, info.Reason = haven.VMShutOff, "crashed"
			w.hosts["a"].vms[web] = info
			w.state.VMs[web].Facts.Policy.RestartsInPlace = new(0) // Placement would prefer b.
			w.run(time.Minute)
			vm := w.state.VMs[web]
			if (vm.Epoch > 1) != tc.starts || vm.Owner != "a" || len(w.violations)+len(w.rejected) > 0 {
				t.Errorf("%s at %s in epoch %d, %+v; violations %v, rejected %v", vm.Phase, vm.Owner, vm.Epoch, vm.Hold, w.violations, w.rejected)
			}
		})
	}
	t.Run("failover", func(t *testing.T) {
		checkDarkFailover(t, darkWorld(t, nil, alive), "waiting for d to confirm")
	})
}
