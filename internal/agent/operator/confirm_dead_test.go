package operator

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
)

// newCommands returns the commands of an agent that has no stores and has seen no evidence.
func newCommands(cfg *config.Config) *Commands {
	return New(Deps{
		Config: config.NewLive(cfg), Evidence: evidence.NewStore(),
		Detector:   detect.New(detect.Deps{Config: config.NewLive(cfg), Metrics: prom.NewMetrics()}).Loop,
		Heartbeats: heartbeat.New(heartbeat.Deps{Config: config.NewLive(cfg)}),
		Hosts:      members.New(members.Deps{Config: config.NewLive(cfg)}),
	}).Commands
}

// P1: without force, an operator cannot confirm that a host is off while it shows signs of life. That also holds
// while the verdict is unknown because the master does not trust its own network paths.
func TestLiveHostCannotBeConfirmedOff(t *testing.T) {
	for _, verdict := range []haven.Verdict{
		haven.VerdictHealthy, haven.VerdictSuspect, haven.VerdictStorageLost, haven.VerdictStopped, haven.VerdictShutdown,
		haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictUnreachable,
		haven.VerdictFailed, haven.VerdictDead, haven.VerdictUnknown,
	} {
		for _, reports := range []bool{false, true} {
			cm := newCommands(&config.Config{})
			if reports {
				cm.d.Evidence.AddReport(&peer.Report{Host: "kvm-02"}, time.Now())
			}
			cm.d.Detector.Result.Store(&detect.Result{
				Output: detector.Output{Hosts: []detector.HostResult{{Host: "kvm-02", Verdict: verdict}}},
				Hosts:  map[haven.HostID]int{"kvm-02": 0},
			})
			silent := map[haven.Verdict]bool{
				haven.VerdictFailed: true, haven.VerdictDead: true, haven.VerdictUnknown: true, haven.VerdictSuspect: true,
			}
			if got, want := cm.checkSilent("kvm-02") == nil, silent[verdict] && !reports; got != want {
				t.Errorf("%s, reports %t: may be confirmed off: %t, want %t", verdict, reports, got, want)
			}
		}
	}
}

// P2, P4: a heartbeat that may be advancing withdraws a pill and blocks an operator's confirmation, like one that
// is known to advance.
func TestPossibleHeartbeatBlocksPillAndConfirmation(t *testing.T) {
	j := &detect.Result{
		Hosts:  map[haven.HostID]int{"a": 0},
		Output: detector.Output{Hosts: []detector.HostResult{{Host: "a", Verdict: haven.VerdictUnknown, MayWriteHeartbeats: true}}},
	}
	if j.WhyWithdrawPill(recovery.Fence{Host: "a"}) == "" {
		t.Error("its pill stays")
	}
	cm := newCommands(config.Default(config.ProfileNormal))
	cm.d.Detector.Result.Store(j)
	if cm.checkSilent("a") == nil {
		t.Error("it may be confirmed off")
	}
}
