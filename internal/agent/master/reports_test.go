package master

import (
	"errors"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
)

// A report that was accepted in an earlier term declares no watchdog in the next one (P2, P7).
func TestDeclarationOfAnotherTerm(t *testing.T) {
	node := consensus.New(consensus.Deps{})
	node.SetLeading(new(consensus.Leadership))
	loop := detect.New(detect.Deps{Config: config.NewLive(config.Default(config.ProfileNormal))}).Loop
	server := New(Deps{Consensus: node, Detector: loop, Evidence: evidence.NewStore()}).Server
	r := &peer.Report{
		Identity: peer.Identity{Host: "kvm-01", Boot: "b1"}, Number: 20, WatchdogSince: 20,
		Watchdog: haven.Watchdog{Bound: time.Minute, Stores: []string{"s1"}},
	}
	if err := server.declareWatchdog(t.Context(), new(consensus.Leadership), r); !errors.Is(err, haven.ErrNotMaster) {
		t.Errorf("in another term: %v", err)
	}
}
