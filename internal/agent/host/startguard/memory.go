package startguard

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// checkMemory returns an error if a protected VM would resume memory that is older than its disks (P10). It
// asks until ctx ends, because the master may not know yet of a save that has just ended.
func (g *Guard) checkMemory(ctx context.Context, s hook.StartRequest) error {
	q := peer.MemoryRequest{VM: s.VM, SavedAt: s.MemorySavedAt, Managed: g.resumesManagedSave(s)}
	var refusal error
	for ; ctx.Err() == nil; sleep.For(ctx, askEvery) {
		master, ok := g.d.Master()
		if !ok {
			continue
		}
		answer, err := g.d.Peers.CheckMemory.Call(ctx, master, q)
		switch {
		case errors.Is(err, haven.ErrNotFound): // A master of the former version checks only the start.
			return nil
		case err != nil:
		case answer.Refusal == "":
			return nil
		default:
			refusal = refusalOf(answer)
		}
	}
	if refusal == nil && g.mode() == config.GuardEnforce {
		return errNoMaster("it is protected")
	}
	return refusal
}

// resumesManagedSave reports whether the memory is the VM's managed-save image. "virsh restore" can resume another
// file although the VM has one. A file that the hook could not read is refused in either case.
func (g *Guard) resumesManagedSave(s hook.StartRequest) bool {
	if !g.d.Hook.HasSavedMemory(s.Name) {
		return false
	}
	return s.MemorySavedAt.IsZero() || s.MemorySavedAt.Equal(g.d.Hook.ManagedSaveTime(s.Name))
}
