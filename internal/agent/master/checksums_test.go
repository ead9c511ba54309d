package master

import (
	"log/slog"
	"testing"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
)

// A ledger checksum that differs raises one alarm for each checksum. A host that is merely behind
// raises none.
func TestDifferingLedgerCopiesAreReported(t *testing.T) {
	store := ledger.NewStore()
	for _, index := range []uint64{1, 5000, 9000} {
		data, err := ledger.Encode(ledger.Found{Cluster: "c", Generation: index, By: "op"})
		if err != nil {
			t.Fatal(err)
		}
		if errs, ok := store.Apply(index, 1, data).([]error); !ok || errs[0] != nil {
			t.Fatal(errs)
		}
	}
	checksums := store.RecentFingerprints()
	if len(checksums) != 2 {
		t.Fatalf("the checksums are %+v, want two", checksums)
	}
	notifier := &recorder{}
	log, node := slog.New(slog.DiscardHandler), consensus.New(consensus.Deps{Ledger: store})

	server := New(Deps{Host: "m", Log: log, Ledger: store, Notices: notices.New(notices.Deps{Log: log, Notifier: notifier})}).Server

	if last := node.LatestChecksum(); last.Index != checksums[1].Index || last.Sum != checksums[1].Sum {
		t.Errorf("it reports %+v, its last checksum is %+v", last, checksums[1])
	}
	for _, tt := range []struct {
		name     string
		reported peer.LedgerMark
		want     int // events until now
	}{
		{"no copy at all", peer.LedgerMark{}, 0},
		{"the same", peer.LedgerMark{Index: checksums[0].Index, Sum: checksums[0].Sum}, 0},
		{"a checksum at an unknown index", peer.LedgerMark{Index: 1 << 20, Sum: "x"}, 0},
		{"another state", peer.LedgerMark{Index: checksums[0].Index, Sum: "x"}, 1},
		{"again", peer.LedgerMark{Index: checksums[0].Index, Sum: "x"}, 1},
		{"still different at the next checksum", peer.LedgerMark{Index: checksums[1].Index, Sum: "y"}, 2},
	} {
		server.compareChecksum("h", tt.reported)
		if len(notifier.events) != tt.want {
			t.Fatalf("%s: %d events, want %d: %+v", tt.name, len(notifier.events), tt.want, notifier.events)
		}
	}
	if e := notifier.events[0]; e.Kind != notify.KindLedgerDiffers || e.Host != "h" {
		t.Errorf("the notice is %+v", e)
	}
}

// recorder is a notifier that keeps its events.
type recorder struct {
	notices.Notifier
	events []notify.Event
}

func (r *recorder) Notify(e notify.Event) { r.events = append(r.events, e) }
