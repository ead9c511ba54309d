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

// A host that obeys pills can be fenced though it has no device: an attempt leaves
// one. Of a host that does not, none is begun.
func TestPillIsAMeansToFence(t *testing.T) {
	cfg := config.Default(config.ProfileNormal)
	other := config.Host{ID: "kvm-02"}
	other.Fencing.PoisonPill = true
	cfg.Hosts = map[haven.HostID]config.Host{"kvm-01": {ID: "kvm-01"}, "kvm-02": other}
	rn := New(Deps{Config: config.NewLive(cfg), Hosts: members.New(members.Deps{Config: config.NewLive(cfg)}), Power: power.New(power.Deps{Config: config.NewLive(cfg)})}).Reconciler
	if rc := rn.RecoveryConfig(); !rc.Hosts["kvm-02"].HasFenceDevice || rc.Hosts["kvm-01"].HasFenceDevice {
		t.Errorf("means to fence: %+v", rc.Hosts)
	}
}

// P1: what the detector holds against a proof reaches those who place VMs.
func TestMayOutliveIsTold(t *testing.T) {
	cfg := config.Default(config.ProfileNormal)
	rn := New(Deps{Config: config.NewLive(cfg), Detector: detect.New(detect.Deps{Config: config.NewLive(cfg)}).Loop}).Reconciler
	if v := rn.HostView(time.Now(), detector.Judgement{Host: "a", MayOutlive: true}, nil); !v.Observed.LateHeartbeat {
		t.Error("the recovery does not hear of a beat that may be younger than the proof")
	}
}
