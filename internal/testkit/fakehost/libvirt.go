package fakehost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// Libvirt is a world.Hypervisor, or a wrapper that adds faults to one.
type Libvirt interface {
	vms.Hypervisor
	vms.Stopper
	vms.Guests
	vms.Remediator
	vms.Migrator
	Source(ctx context.Context, id haven.VMID) (libvirt.Source, error)
}

// adapter has the methods of the libvirt adapter that also use the storage.
type adapter struct {
	Libvirt
	world.Needs
	machine *world.Machine
	storage Storage
}

func (a adapter) backingFiles(ctx context.Context, id haven.VMID) ([]haven.WritableDisk, error) {
	if _, err := a.Source(ctx, id); err != nil && !errors.Is(err, haven.ErrNotFound) {
		return nil, err
	}
	paths := a.machine.BackingFiles(id)
	files, err := a.IdentifyImages(ctx, paths)
	if err != nil {
		for _, path := range paths {
			files = append(files, haven.WritableDisk{Name: path, ID: diskid.Remote(path)})
		}
	}
	return files, err
}

// Check returns this host's result for each need. Disks go through the real adapter's checks.
func (a adapter) Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck {
	results := make([]haven.NeedCheck, len(needs))
	var checks sync.WaitGroup
	for i, need := range needs {
		checks.Go(func() { results[i] = a.check(ctx, need, home) })
	}
	checks.Wait()
	return results
}

func (a adapter) check(ctx context.Context, need haven.Need, home bool) haven.NeedCheck {
	if need.Kind != vmneeds.NeedName && need.Kind != vmneeds.NeedFilter {
		return vmneeds.Needs{Files: a.storage, Unmounted: a.storage.Unmounted}.Check(ctx, []haven.Need{need}, home)[0]
	}
	if _, err := a.Capabilities(ctx); err != nil {
		return haven.NeedCheck{Problem: fmt.Sprintf("cannot check the %s %s: %v", need.Kind, need.Name, err), Fix: "check that libvirt answers: virsh version"}
	}
	if need.Kind == vmneeds.NeedFilter {
		if err := a.machine.FindFilter(need.Name); err != nil {
			return haven.NeedCheck{Met: haven.No, Problem: err.Error(), Fix: "define it: virsh nwfilter-define"}
		}
	}
	return haven.NeedCheck{Met: haven.Yes}
}

// StartAdapted starts a VM if its definition has not just been edited, and the host has its filters and can open its
// disks for writing.
func (a adapter) StartAdapted(ctx context.Context, id haven.VMID, xml []byte, how libvirt.Adaptation) (vmrestart.Outcome, []string, error) {
	if old := a.machine.InactiveDefinition(id); how.Replaces != "" && old != nil && !bytes.Equal(old, xml) && libvirt.DefinitionSHA(old) != how.Replaces {
		return vmrestart.Failed, nil, errors.New("its definition was edited just before the start")
	}
	for _, filter := range world.Filters(xml) {
		if err := a.machine.FindFilter(filter); err != nil {
			return vmrestart.Failed, nil, err
		}
	}
	paths, err := world.DiskPaths(xml)
	for _, path := range paths {
		_, probeErr := a.storage.Probe(ctx, storagewatch.Disk{Path: path, Write: true})
		err = errors.Join(err, probeErr)
	}
	if err != nil {
		return vmrestart.Failed, nil, err
	}
	if how.Resume {
		ctx = world.AllowResume(ctx)
	}
	outcome, err := a.Start(ctx, id, xml)
	return outcome, nil, err
}

// ReadImageChain examines an image.
func (a adapter) ReadImageChain(ctx context.Context, path, _ string) (imagechain.Chain, error) {
	if _, err := a.storage.Identify(ctx, path); err != nil {
		return imagechain.Chain{}, err
	}
	return a.machine.ImageChain(path)
}

// Overlays finds the overlays of images. The search always finishes.
func (a adapter) Overlays(_ context.Context, q overlaysearch.Query) (overlaysearch.Result, error) {
	found := overlaysearch.Result{Overlays: map[string][]imagechain.Image{}}
	for _, disk := range q.Disks {
		if disk.Path != "" {
			found.Overlays[disk.Path] = a.machine.Overlays(disk.Path)
		}
	}
	return found, nil
}

// ReadImageUsage tests the locks of an image.
func (a adapter) ReadImageUsage(ctx context.Context, path string) (imagelock.Usage, error) {
	if _, err := a.storage.Identify(ctx, path); err != nil {
		return imagelock.Usage{}, err
	}
	return a.machine.ImageUsage(path)
}

// PreparePools does nothing: simulated hosts have no storage pools.
func (adapter) PreparePools(context.Context, []byte, ...string) error { return nil }

// VolumePaths finds nothing: simulated hosts have no storage pools.
func (adapter) VolumePaths(context.Context, []libvirt.Volume) ([]string, error) { return nil, nil }

// FirmwarePaths finds nothing: simulated VMs have no firmware state.
func (adapter) FirmwarePaths(context.Context, []byte) (nvram, tpmDir string, err error) {
	return "", "", nil
}

// ReserveFirmwarePath finds no other VM: simulated VMs have no firmware state.
func (adapter) ReserveFirmwarePath(haven.VMID, string) string { return "" }

// SaveDefinition only names a file: nothing reads it.
func (adapter) SaveDefinition(xml []byte) (string, error) {
	return "/set-aside/" + libvirt.DefinitionSHA(xml)[:12] + ".xml", nil
}
