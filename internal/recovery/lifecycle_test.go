package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

func TestProtectedTransientVMIsNotShutDown(t *testing.T) {
	s := &ledger.State{VMs: map[haven.VMID]*ledger.VM{"id": {ID: "id"}}}
	for _, force := range []bool{false, true} {
		err := CheckStop(s, Input{}, Config{}, "a", haven.VMInfo{ID: "id", Name: "web", State: haven.VMRunning}, force)
		if err == nil || !strings.Contains(err.Error(), "virsh define") {
			t.Errorf("force %t: got %v, want the advice to define it", force, err)
		}
	}
}

func TestStopRequestExpiresWhileTheVMMayRun(t *testing.T) {
	now := time.Now()
	vm := &ledger.VM{
		ID: "id", Owner: "a", OwnerBoot: "a1", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning,
		Stop: ledger.StopRequest{At: now.Add(-time.Hour)},
	}
	for _, tt := range []struct {
		name    string
		owner   HostView
		expired bool
	}{
		{"libvirt does not answer", HostView{Connected: true}, true},
		{"the agent is down", HostView{Verdict: haven.VerdictAgentDown}, true},
		{"a heartbeat shows the stop", HostView{Verdict: haven.VerdictAgentDown, Observed: observed(knowledge.Heartbeat{Complete: true, Boot: "a1", Listed: at(now)})}, false},
		{"the host has failed", HostView{Verdict: haven.VerdictFailed}, false},
	} {
		if got := stopExpired(vm, Input{Now: now, Hosts: map[haven.HostID]HostView{"a": tt.owner}}); got != tt.expired {
			t.Errorf("%s: expired is %t, want %t", tt.name, got, tt.expired)
		}
	}
}
