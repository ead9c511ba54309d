package master

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
)

// A host with poison pills enabled can be fenced without a device. A host with neither cannot.
func TestPoisonPillCountsAsFenceDevice(t *testing.T) {
	cfg := config.Default(config.ProfileNormal)
	other := config.Host{ID: "kvm-02"}
	other.Fencing.PoisonPill = true
	cfg.Hosts = map[haven.HostID]config.Host{"kvm-01": {ID: "kvm-01"}, "kvm-02": other}
	rn := New(Deps{Config: config.NewLive(cfg), Hosts: members.New(members.Deps{Config: config.NewLive(cfg)}), Power: power.New(power.Deps{Config: config.NewLive(cfg)})}).Reconciler
	if rc := rn.RecoveryConfig(); !rc.Hosts["kvm-02"].HasFenceDevice || rc.Hosts["kvm-01"].HasFenceDevice {
		t.Errorf("hosts with a fence device: %+v", rc.Hosts)
	}
}

// P1: the detector's doubt about a proof reaches the code that places VMs.
func TestLateHeartbeatReachesRecovery(t *testing.T) {
	cfg := config.Default(config.ProfileNormal)
	rn := New(Deps{Config: config.NewLive(cfg), Detector: detect.New(detect.Deps{Config: config.NewLive(cfg)}).Loop}).Reconciler
	if v := rn.hostView(time.Now(), detector.HostResult{Host: "a", MayOutlive: true}, nil); !v.Observed.LateHeartbeat {
		t.Error("recovery is not informed of a heartbeat that may be newer than the proof")
	}
}
