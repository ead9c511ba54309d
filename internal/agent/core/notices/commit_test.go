package notices

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

func TestLateCommitSendsEachNoticeOnce(t *testing.T) {
	rejected := ledger.ErrRejected
	for name, c := range map[string]struct {
		incident haven.IncidentID
		results  []error
		more     []string
	}{
		"the same decision again":       {"i1", []error{nil, nil}, nil},
		"another decision":              {"i2", []error{nil, nil}, []string{"held/i2", "roll-paused/i2"}},
		"a second incident is rejected": {"i2", []error{rejected, nil}, []string{"roll-paused/i2"}},
		"all commands are rejected":     {"i2", []error{rejected, rejected}, nil},
	} {
		ns, sent := newSender()
		ns.d.Ledger = ledger.NewStore()
		begin := func(id haven.IncidentID) *batch {
			return &batch{begun: time.Now(), cmds: []ledger.Command{ledger.OpenIncident{ID: id}, ledger.AdvanceRoll{}}, notices: []prepared{
				ns.prepare(recovery.Notice{Kind: "held", Incident: id}), ns.prepare(recovery.Notice{Kind: "roll-paused", DedupKey: string(id)}),
			}}
		}
		first, second := begin("i1"), begin(c.incident)
		first.commitReturned.Store(true)
		ns.sendApplied(first, []error{nil, nil})
		ns.sendApplied(second, c.results)
		var got []string
		for _, e := range sent.events {
			got = append(got, e.ID)
		}
		if want := append([]string{"held/i1", "roll-paused/i1"}, c.more...); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestCommitWithUnknownResultsSendsItsAlarms(t *testing.T) {
	ns, sent := newSender()
	ns.d.Ledger = ledger.NewStore()
	ns.sendApplied(&batch{begun: time.Now(), cmds: []ledger.Command{ledger.OpenIncident{ID: "unopened"}}, notices: []prepared{
		ns.prepare(recovery.Notice{Kind: "incident-opened", Alarm: true, Incident: "unopened"}),
		ns.prepare(recovery.Notice{Kind: "vm-ordered"}),
		ns.prepare(recovery.Notice{Kind: "vm-failed", Alarm: true}),
	}}, nil)
	if len(sent.events) != 1 || sent.events[0].Kind != "vm-failed" {
		t.Errorf("sent %+v", sent.events)
	}
}

func TestFailedCommitSendsOnlyObservations(t *testing.T) {
	ns, sent := newSender()
	ns.d.Consensus = consensus.New(consensus.Deps{Ledger: ledger.NewStore()})
	unencodable := ledger.OpenIncident{SuspectedAt: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}
	_, err := ns.Commit(t.Context(), []ledger.Command{unencodable}, recovery.Notice{Kind: "vm-ordered"}, recovery.Notice{Kind: "runs-twice"})
	if err == nil || len(sent.events) != 1 || sent.events[0].Kind != "runs-twice" {
		t.Errorf("error %v, sent %+v", err, sent.events)
	}
}
