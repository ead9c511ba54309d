package vms

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/vmrestart"
)

// Revisions keeps VMs from starting with outdated disks; see package revision.
type Revisions interface {
	Describe(ctx context.Context, info haven.VMInfo, xml []byte) (haven.DefinitionSource, error)
	Revise(ctx context.Context, q peer.ReviseRequest) (peer.ReviseAnswer, error)
	BackingFiles(ctx context.Context, xml []byte) []haven.WritableDisk
	SaveStored(ctx context.Context, id haven.VMID) error
	CheckDisks(ctx context.Context, o haven.Order, xml []byte, check peer.DiskCheck, lookUp peer.ImageLookup) (notes []string, err error)
	CheckHandStart(ctx context.Context, xml []byte, last peer.LastRun, start string, lookUp peer.ImageLookup) error
	TestLocks(ctx context.Context, images []string) peer.ImageLocks
}

// CheckHandStart returns an error if a user is starting a VM from an outdated definition. start is the shell
// command that the error advises the user to run once the definition is corrected.
func (od *Orders) CheckHandStart(ctx context.Context, xml []byte, last peer.LastRun, start string) error {
	defer od.d.DiskProbe.Reads.MarkUsed()
	return od.d.Revisions.CheckHandStart(ctx, xml, last, start, od.d.foreignImages)
}

// foreignImages asks the master which of some images are disks of other VMs. If the master's version lacks this
// call, the result is empty.
func (d *Deps) foreignImages(ctx context.Context, q peer.ImageQuery) (peer.ForeignImages, error) {
	master, ok := d.Consensus.Master()
	if !ok {
		return peer.ForeignImages{}, haven.ErrNotMaster
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	answer, err := d.Peers.ForeignImages.Call(ctx, master, q)
	if errors.Is(err, haven.ErrNotFound) {
		return peer.ForeignImages{}, nil
	}
	return answer, err
}

// describeSource returns the facts by which a definition is later recognised as outdated; see revision.Host.Describe.
func (od *Orders) describeSource(ctx context.Context, info haven.VMInfo, xml []byte) (haven.DefinitionSource, error) {
	if info.Manager != "" {
		return haven.DefinitionSource{SHA: info.SourceSHA}, nil
	}
	defer od.d.DiskProbe.Reads.MarkUsed()
	return od.d.Revisions.Describe(ctx, info, xml)
}

// ServeRevise looks for a newer definition of a waiting VM. Only the master may ask, because the answer
// reveals which files exist here.
func (od *Orders) ServeRevise(ctx context.Context, from haven.HostID, q peer.ReviseRequest) (peer.ReviseAnswer, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil {
		return peer.ReviseAnswer{}, fmt.Errorf("revise definition: %w", err)
	}
	if od.d.Hypervisor == nil {
		return peer.ReviseAnswer{}, fmt.Errorf("revise definition: this host runs no VMs: %w", haven.ErrNotFound)
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	defer od.d.DiskProbe.Reads.MarkUsed()
	return od.d.Revisions.Revise(ctx, q)
}

// ServeImageLocks tests the locks that a dead host has left on its VMs' images. Only the master may ask, because it
// alone knows that the host is dead.
func (od *Orders) ServeImageLocks(ctx context.Context, from haven.HostID, q peer.ImageLocksRequest) (peer.ImageLocks, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil {
		return peer.ImageLocks{}, fmt.Errorf("test image locks: %w", err)
	}
	if od.d.Hypervisor == nil {
		return peer.ImageLocks{}, fmt.Errorf("test image locks: this host runs no VMs: %w", haven.ErrNotFound)
	}
	if q.Patient {
		ctx = patience.Extend(ctx)
	}
	defer od.d.DiskProbe.Reads.MarkUsed()
	return od.d.Revisions.TestLocks(ctx, q.Images), nil
}

// checkedStart is a start that first looks for newer images than the VM's disks.
type checkedStart struct {
	vmrestart.Starter
	d       *Deps
	request peer.OrderRequest
	checked bool
	notes   []string // of the check
}

func (s *checkedStart) Prepare(ctx context.Context) error {
	if err := s.Starter.Prepare(ctx); err != nil {
		return err
	}
	return s.check(ctx, *s.request.Start.CheckDisks)
}

func (s *checkedStart) Start(ctx context.Context) (vmrestart.Outcome, []string, error) {
	if !s.checked { // This is a retry without Prepare. The first attempt may have run the VM, which may have switched disks.
		check := *s.request.Start.CheckDisks
		check.Freed = ""
		err := s.check(ctx, check)
		if errors.Is(err, vmrestart.ErrSuperseded) {
			err = fmt.Errorf("%w; check the VM's disks on %s, and start it there with virsh", vmrestart.ErrSuperseded, s.d.Host)
		}
		if err != nil { // ErrUnavailable keeps the order open, because the first attempt may still be pending in libvirt (P1).
			return vmrestart.Failed, nil, fmt.Errorf("%w: %w", haven.ErrUnavailable, err)
		}
	}
	outcome, notes, err := s.Starter.Start(ctx)
	return outcome, slices.Concat(s.notes, notes), err
}

func (s *checkedStart) check(ctx context.Context, check peer.DiskCheck) (err error) {
	defer s.d.DiskProbe.Reads.MarkUsed()
	s.notes, err = s.d.Revisions.CheckDisks(ctx, s.request.Order, s.request.XML, check, s.d.foreignImages)
	s.checked = err == nil
	return err
}
