package vms

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/master/hostcheck"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// Bounds of an examination. The host ends before its master gives up, so that what
// it could read is told.
const (
	ExamineTimeout = 5 * time.Second
	readingTimeout = 4 * time.Second
)

// ServeExamine says which disks can be read from here. Only who leads is told: the paths
// are the caller's, and must not be a way to look around on this host.
func (od *Orders) ServeExamine(ctx context.Context, from haven.HostID, q peer.ExamineRequest) (peer.ExamineAnswer, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil && from != od.d.Host {
		return peer.ExamineAnswer{}, fmt.Errorf("examine disks: %w", err)
	}
	return od.Examine(ctx, q)
}

// Examine answers whoever may ask. It reads with the processes that watch disks of
// suspects, not with the one that a start waits for.
func (od *Orders) Examine(ctx context.Context, q peer.ExamineRequest) (peer.ExamineAnswer, error) {
	if od.d.Disks == nil || od.d.Hypervisor == nil {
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
	for i, err := range od.d.Disks.Read(ctx, disks) {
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
	od.d.DiskProbe.Reads.Used()
	od.d.Capabilities.Offers.Refresh()
	return answer, nil
}

// Needs lists what the VMs of this host require, and checks what those of others do.
type Needs interface {
	// Of lists the needs of a VM on this host.
	Of(ctx context.Context, xml []byte) ([]haven.Need, error)
	// Check returns one result for each need, by the end of ctx at the latest.
	Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck
}

// listNeedsTimeout leaves time to answer a master that waits for a definition.
const listNeedsTimeout = 3 * time.Second

// listNeeds adds a VM's needs to its facts. When that fails the VM is protected all the same,
// and the master asks again.
func (od *Orders) listNeeds(ctx context.Context, vm haven.VMInfo, xml []byte, needs *haven.VMNeeds) {
	if od.d.Needs == nil {
		needs.Listed = true
		return
	}
	ctx, cancel := context.WithTimeout(ctx, listNeedsTimeout)
	defer cancel()
	defer od.d.DiskProbe.Reads.Used()
	list, err := od.d.Needs.Of(ctx, xml)
	if err != nil {
		od.d.Throttle.Warn(ctx, od.d.Log, "needs/"+string(vm.ID), "cannot list what a VM needs on other hosts", "vm", vm.Name, "error", err)
		return
	}
	if needs.FirmwareState {
		// State on shared storage is needed like a disk. If it cannot be read, its replication says so.
		if state, err := od.captureFirmware(ctx, xml); err == nil {
			list = append(list, state.Needs()...)
		}
	}
	needs.Host, needs.Listed = list, true
}

// ServeNeeds reports which needs this host meets. Only the master may ask, because the
// answers reveal which files exist here.
func (od *Orders) ServeNeeds(ctx context.Context, from haven.HostID, q peer.NeedsRequest) (peer.NeedsAnswer, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil {
		return peer.NeedsAnswer{}, fmt.Errorf("check needs: %w", err)
	}
	if od.d.Needs == nil {
		return peer.NeedsAnswer{}, fmt.Errorf("check needs: this host runs no VMs: %w", haven.ErrNotFound)
	}
	if len(q.Needs) > hostcheck.MaxNeeds {
		return peer.NeedsAnswer{}, api.BadRequest(fmt.Errorf("%d needs, want at most %d", len(q.Needs), hostcheck.MaxNeeds))
	}
	ctx, cancel := context.WithTimeout(ctx, readingTimeout)
	defer cancel()
	defer od.d.DiskProbe.Reads.Used()
	return peer.NeedsAnswer{Checks: od.d.Needs.Check(ctx, q.Needs, false)}, nil
}

// Unreadable is the result for a path that a host says it does not have.
func Unreadable(disk string) haven.NeedCheck {
	return haven.NeedCheck{
		Met: haven.No, Problem: fmt.Sprintf("the disk %s does not exist", disk),
		Remedy: fmt.Sprintf("mount %s there, or move the disk to shared storage", path.Dir(disk)),
	}
}
