package consensus_test

import (
	"errors"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
)

func TestCheckMasterAcceptsOnlyTheCurrentMaster(t *testing.T) {
	older, newer := haven.Term{Generation: 1, Term: 4}, haven.Term{Generation: 1, Term: 5}
	for _, tt := range []struct {
		name          string
		from, master  haven.HostID
		term, highest haven.Term
		want          error
	}{
		{"the master", "kvm-01", "kvm-01", newer, newer, nil},
		{"a new master", "kvm-01", "kvm-01", newer, older, nil},
		{"an old master", "kvm-01", "kvm-01", older, newer, haven.ErrStaleTerm},
		{"another host", "kvm-02", "kvm-01", newer, newer, haven.ErrNotMaster},
		{"no master is known", "kvm-02", "", newer, newer, haven.ErrNotMaster},
		{"no sender, and no master is known", "", "", newer, newer, haven.ErrNotMaster},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if err := consensus.CheckMaster(tt.from, tt.master, tt.term, tt.highest); !errors.Is(err, tt.want) || tt.want == nil && err != nil {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}
}
