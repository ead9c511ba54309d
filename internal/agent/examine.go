package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// Bounds of an examination. The host ends before its master gives up, so that what
// it could read is told.
const (
	examineTimeout = 5 * time.Second
	readingTimeout = 4 * time.Second
)

// performExamine asks a host which disks it can read.
func (a *Agent) performExamine(ctx context.Context, m *leadership, act recovery.Examine, d *recovery.Done) {
	q := peer.ExamineRequest{Disks: act.Disks, Term: m.term}
	answer, err := a.peers.Examine.Call(ctx, act.Host, q)
	d.Err = err
	d.Readable = answer.Readable
	if answer.Why != "" {
		a.log.Info("a host cannot read all disks of VMs that it may be given", "host", act.Host, "disks", len(act.Disks), "why", answer.Why)
	}
}

// Examine says which disks can be read from here. Only who leads is told: the paths
// are the caller's, and must not be a way to look around on this host.
func (a *Agent) Examine(ctx context.Context, from haven.HostID, q peer.ExamineRequest) (peer.ExamineAnswer, error) {
	master, _ := a.master()
	if err := leads(from, master, q.Term, a.executor.Highest()); err != nil && from != a.d.Host {
		return peer.ExamineAnswer{}, fmt.Errorf("examine disks: %w", err)
	}
	return a.examine(ctx, q)
}

// examine answers whoever may ask. It reads with the processes that watch disks of
// suspects, not with the one that a start waits for.
func (a *Agent) examine(ctx context.Context, q peer.ExamineRequest) (peer.ExamineAnswer, error) {
	if a.d.Disks == nil || a.d.Hypervisor == nil {
		return peer.ExamineAnswer{}, fmt.Errorf("examine disks: this host runs no VMs: %w", haven.ErrNotFound)
	}
	if len(q.Disks) > recovery.MaxExamined {
		return peer.ExamineAnswer{}, api.BadRequest(fmt.Errorf("%d disks, want at most %d", len(q.Disks), recovery.MaxExamined))
	}
	disks := make([]string, len(q.Disks))
	for i, disk := range q.Disks { // as definitions write them
		if disks[i] = path.Clean(disk); !path.IsAbs(disk) || strings.Contains(disk+"/", "/../") {
			return peer.ExamineAnswer{}, api.BadRequest(fmt.Errorf("disk %q: want an absolute path that goes up nowhere", disk))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, readingTimeout)
	defer cancel()
	answer := peer.ExamineAnswer{Readable: make([]haven.Tri, len(q.Disks))}
	for i, err := range a.d.Disks.Read(ctx, disks) {
		switch {
		case err == nil, errors.Is(err, fs.ErrPermission):
			// With root_squash the VM manager's user may have a right that root lacks. The
			// storage answers, and that is what is asked.
			answer.Readable[i] = haven.Yes
			continue
		case errors.Is(err, fs.ErrNotExist):
			answer.Readable[i] = haven.No
		}
		if answer.Why == "" {
			answer.Why = fmt.Sprintf("%s: %v", q.Disks[i], err)
		}
	}
	a.disks.used()
	a.offering.soon()
	return answer, nil
}
