package election

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// restoreTimeout bounds a restore when its context does not.
const restoreTimeout = 5 * time.Minute

// RestoreState replaces the replicated state of the whole cluster, discarding everything committed
// before. It works only on the leader, and needs an operator's name and a state that FSM.Restore
// accepts. The log continues after both its last entry and index, and followers receive a snapshot.
//
// After an error the cluster may have the old or the new state. A leader that was deposed during the
// restore cannot replicate until the others' log is longer than its own. A high index prolongs that
// wait, so pass 0 unless the state depends on log indexes.
func (n *Node) RestoreState(ctx context.Context, index uint64, state []byte, operator string) error {
	if operator == "" {
		return errors.New("restore state: no operator named")
	}
	if _, err := n.Verify(ctx); err != nil {
		return fmt.Errorf("restore state: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	n.cfg.Log.Warn("replicated state is being restored", "operator", operator)
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: index, Size: int64(len(state))}
	timeout := remaining(ctx)
	err := n.calls.do(ctx, func() error { return n.raft.Restore(meta, bytes.NewReader(state), timeout) })
	if err != nil {
		if errors.Is(err, raft.ErrNotLeader) {
			return notMaster("restore state", err)
		}
		return fmt.Errorf("restore state: %w: %w", ErrAmbiguous, err)
	}
	return nil
}
