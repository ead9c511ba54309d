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
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// Time limits of disk checks. The host stops reading before the master gives up, so that partial
// results are returned.
const (
	ExamineTimeout = 5 * time.Second
	readTimeout    = 4 * time.Second
)

// ServeExamine reports which disks this host can read. Only the master or this host may ask: the
// caller chooses the paths, and could otherwise probe for files.
func (od *Orders) ServeExamine(ctx context.Context, from haven.HostID, q peer.ExamineRequest) (peer.ExamineAnswer, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil && from != od.d.Host {
		return peer.ExamineAnswer{}, fmt.Errorf("examine disks: %w", err)
	}
	return od.examine(ctx, q)
}

// examine checks the disks for an authorized caller. It uses the reader processes of the disk
// probe, not the one that VM starts depend on.
func (od *Orders) examine(ctx context.Context, q peer.ExamineRequest) (peer.ExamineAnswer, error) {
	if od.d.Hypervisor == nil {
		return peer.ExamineAnswer{}, fmt.Errorf("examine disks: this host runs no VMs: %w", haven.ErrNotFound)
	}
	if len(q.Disks) > recovery.MaxDisksPerCheck {
		return peer.ExamineAnswer{}, api.BadRequest(fmt.Errorf("%d disks, want at most %d", len(q.Disks), recovery.MaxDisksPerCheck))
	}
	disks := make([]string, len(q.Disks))
	for i, disk := range q.Disks { // Paths in definitions need not be clean.
		if disks[i] = path.Clean(disk); !path.IsAbs(disk) || strings.Contains(disk+"/", "/../") {
			return peer.ExamineAnswer{}, api.BadRequest(fmt.Errorf("disk %q: want an absolute path without '..'", disk))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	answer := peer.ExamineAnswer{Readable: make([]haven.Tri, len(q.Disks))}
	for i, err := range od.d.Disks.Read(ctx, disks) {
		switch {
		case err == nil, errors.Is(err, fs.ErrPermission):
			// With root_squash, libvirt's user may have access that root lacks. The storage
			// responds, which is all that matters here.
			answer.Readable[i] = haven.Yes
			continue
		case errors.Is(err, fs.ErrNotExist):
			answer.Readable[i] = haven.No
		}
		if answer.Why == "" {
			answer.Why = fmt.Sprintf("%s: %v", q.Disks[i], err)
		}
	}
	od.d.DiskProbe.Reads.MarkUsed()
	od.d.Capabilities.Cache.Refresh()
	return answer, nil
}

// Needs lists what this host's VMs require of a host, such as disks and networks. It also checks whether this host
// meets the requirements of other hosts' VMs.
type Needs interface {
	RunningNeeds
	// Of lists the needs of a VM on this host.
	Of(ctx context.Context, xml []byte) ([]haven.Need, error)
	// Check returns one result for each need, by the end of ctx at the latest. home is true if the VM last ran
	// on this host.
	Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck
}

// These limits leave time to answer a master that waits for a definition.
const (
	listNeedsTimeout    = 3 * time.Second
	missingDisksTimeout = time.Second
)

// listNeeds adds a VM's needs to its facts. If that fails, the VM is still protected, and the
// master asks again. It returns the needs for [peer.DefinitionAnswer.FirmwarePlaces].
func (od *Orders) listNeeds(ctx context.Context, vm haven.VMInfo, xml []byte, needs *haven.VMNeeds) (firmwarePlaces []haven.Need) {
	ctx, cancel := context.WithTimeout(ctx, listNeedsTimeout)
	defer cancel()
	defer od.d.DiskProbe.Reads.MarkUsed()
	list, err := od.d.Needs.Of(ctx, xml)
	if err == nil {
		needs.Writes, err = od.d.WritableDisks(ctx, xml)
	}
	if err != nil {
		od.d.Throttle.Warn(ctx, od.d.Log, "needs/"+string(vm.ID), "cannot list a VM's host requirements", "vm", vm.Name, "error", err)
		return nil
	}
	if needs.FirmwareState {
		// Firmware state on shared storage is a requirement, like a disk. A read error is ignored here, because
		// firmware replication reports it.
		if state, err := od.captureFirmware(ctx, xml); err == nil {
			list = append(list, state.Needs()...)
			firmwarePlaces = state.Places()
		}
	}
	needs.Host, needs.Listed = list, true
	if files := od.backingFilesOf(ctx, vm, xml); len(files) <= maxBackingFiles {
		needs.Backing = files
	}
	return firmwarePlaces
}

// maxBackingFiles keeps a VM's facts within the ledger's limit. The master finds more among the VM's needs.
const maxBackingFiles = 64

// backingFilesOf returns the images below a VM's disks, as far as they can be found.
func (od *Orders) backingFilesOf(ctx context.Context, vm haven.VMInfo, xml []byte) []haven.WritableDisk {
	if !vm.State.Present() {
		return od.d.Revisions.BackingFiles(ctx, xml)
	}
	files, _ := od.BackingFiles(ctx, vm.ID) // It logs an error.
	return files
}

// missingDisks returns the unidentified disks whose paths do not exist here. The other unidentified disks do exist,
// but root may not access them.
func (od *Orders) missingDisks(ctx context.Context, needs []haven.Need) (missing []string) {
	var paths []string
	for _, need := range needs {
		if need.Unidentified() {
			paths = append(paths, need.Name)
		}
	}
	if len(paths) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, missingDisksTimeout)
	defer cancel()
	defer od.d.DiskProbe.Reads.MarkUsed()
	for i, err := range od.d.Disks.Read(ctx, paths) {
		if errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, paths[i])
		}
	}
	return missing
}

// ServeNeeds reports which needs this host meets. Only the master may ask, because the
// answers reveal which files exist here.
func (od *Orders) ServeNeeds(ctx context.Context, from haven.HostID, q peer.NeedsRequest) (peer.NeedsAnswer, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil {
		return peer.NeedsAnswer{}, fmt.Errorf("check host requirements: %w", err)
	}
	if od.d.Hypervisor == nil {
		return peer.NeedsAnswer{}, fmt.Errorf("check host requirements: this host runs no VMs: %w", haven.ErrNotFound)
	}
	if len(q.Needs) > hostcheck.MaxNeeds {
		return peer.NeedsAnswer{}, api.BadRequest(fmt.Errorf("%d requirements, want at most %d", len(q.Needs), hostcheck.MaxNeeds))
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	defer od.d.DiskProbe.Reads.MarkUsed()
	return peer.NeedsAnswer{Checks: od.d.Needs.Check(ctx, q.Needs, false)}, nil
}

// MissingDiskCheck returns the check result for a disk that does not exist on a host.
func MissingDiskCheck(disk string) haven.NeedCheck {
	return haven.NeedCheck{
		Met: haven.No, Problem: fmt.Sprintf("the disk %s does not exist", disk),
		Fix: fmt.Sprintf("mount %s there, or move the disk to shared storage", path.Dir(disk)),
	}
}
