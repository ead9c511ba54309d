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
	"github.com/haven-ha/haven/internal/ledger"
)

// A report that was accepted in an earlier term declares no watchdog in the next one (P2, P7).
func TestWatchdogDeclarationOfAnotherTermIsRefused(t *testing.T) {
	node := consensus.New(consensus.Deps{})
	node.SetLeading(new(consensus.Leadership))
	loop := detect.New(detect.Deps{Config: config.NewLive(config.Default(config.ProfileNormal))}).Loop
	server := New(Deps{Consensus: node, Detector: loop, Evidence: evidence.NewStore()}).Server
	r := &peer.Report{
		Host: "kvm-01", Boot: "b1", Number: 20, WatchdogSince: 20,
		Watchdog: haven.Watchdog{Bound: time.Minute, Stores: []string{"s1"}},
	}
	if err := server.declareWatchdog(t.Context(), new(consensus.Leadership), r); !errors.Is(err, haven.ErrNotMaster) {
		t.Errorf("in another term: %v", err)
	}
}

// A report can be past the checks of its certificate and of the host list when the removal of its host is committed.
func TestRemovedHostIsNotRegistered(t *testing.T) {
	earlier := errors.New("an earlier rejection") // ends a registration that passes the check, before it needs Raft
	store, known := ledger.NewStore(), evidence.NewStore()
	listed := ledger.SettingsEdit{Values: []ledger.NewValue{{Key: config.HostKey("listed", "address"), Value: "192.0.2.1"}}}
	for i, c := range []ledger.Command{
		ledger.RaiseLevel{Level: ledger.Newest},
		ledger.ChangeSettings{KeepStamp: ledger.Stamp{Version: 3}, Kind: ledger.RevisionInit, By: "op", SettingsEdit: listed},
	} {
		data, err := ledger.EncodeAt(ledger.Newest, c)
		if err != nil {
			t.Fatal(err)
		}
		if errs, ok := store.Apply(uint64(i+1), 1, data).([]error); !ok || errs[0] != nil {
			t.Fatal(errs)
		}
	}
	server := New(Deps{Ledger: store, Evidence: known}).Server
	for _, tt := range []struct {
		host     haven.HostID
		listedIn uint64
		want     error
	}{
		{"removed", 2, haven.ErrNotFound},
		{"listed", 2, earlier},
		{"newer", 4, earlier}, // This agent has newer settings than its ledger.
	} {
		id := peer.Identity{Host: tt.host, Boot: "b1", State: "s1"}
		known.AddRejection(id, earlier, time.Now().Add(time.Hour))
		if err := server.register(t.Context(), id, haven.Departures{}, tt.listedIn); !errors.Is(err, tt.want) {
			t.Errorf("%s: register() = %v, want %v", tt.host, err, tt.want)
		}
	}
}
