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
func TestCopiesThatDifferAreTold(t *testing.T) {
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
	marks := store.RecentFingerprints()
	if len(marks) != 2 {
		t.Fatalf("marks are %+v, want two", marks)
	}
	people := &recorder{}
	log, node := slog.New(slog.DiscardHandler), consensus.New(consensus.Deps{Ledger: store})

	server := New(Deps{Host: "m", Log: log, Ledger: store, Notices: notices.New(notices.Deps{Log: log, Notifier: people})}).Server

	if last := node.LatestChecksum(); last.Index != marks[1].Index || last.Sum != marks[1].Sum {
		t.Errorf("it reports %+v, its last mark is %+v", last, marks[1])
	}
	for _, tt := range []struct {
		name string
		told peer.LedgerMark
		want int // events until now
	}{
		{"no copy at all", peer.LedgerMark{}, 0},
		{"the same", peer.LedgerMark{Index: marks[0].Index, Sum: marks[0].Sum}, 0},
		{"a mark that is not known here", peer.LedgerMark{Index: 1 << 20, Sum: "x"}, 0},
		{"another state", peer.LedgerMark{Index: marks[0].Index, Sum: "x"}, 1},
		{"again", peer.LedgerMark{Index: marks[0].Index, Sum: "x"}, 1},
		{"still at the next mark", peer.LedgerMark{Index: marks[1].Index, Sum: "y"}, 2},
	} {
		server.compareChecksum("h", tt.told)
		if len(people.events) != tt.want {
			t.Fatalf("%s: %d events, want %d: %+v", tt.name, len(people.events), tt.want, people.events)
		}
	}
	if e := people.events[0]; e.Kind != notify.KindLedgerDiffers || e.Host != "h" {
		t.Errorf("told is %+v", e)
	}
}

// recorder is a notifier that keeps its events.
type recorder struct {
	notices.Notifier
	events []notify.Event
}

func (r *recorder) Notify(e notify.Event) { r.events = append(r.events, e) }
