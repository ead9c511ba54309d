// Package revision is a host's part in keeping VMs from starting with outdated disks (P10). It
// describes the definitions that the ledger records, finds newer ones for waiting VMs, and checks the
// storage for newer images before a start.
package revision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Hypervisor is this host's libvirt.
type Hypervisor interface {
	Source(ctx context.Context, id haven.VMID) (libvirt.Source, error)
	Facts(ctx context.Context, xml []byte) (haven.VMFacts, error)
	VolumePaths(ctx context.Context, volumes []libvirt.Volume) ([]string, error)
	FirmwarePaths(ctx context.Context, xml []byte) (nvram, tpmDir string, err error)
	SaveDefinition(xml []byte) (path string, err error)
}

// Images examines disk images without blocking past its context.
type Images interface {
	ReadImageChain(ctx context.Context, path, format string) (imagechain.Chain, error)
	ReadImageUsage(ctx context.Context, path string) (imagelock.Usage, error)
}

// Overlays finds the overlays of disks; see package overlaysearch.
type Overlays interface {
	Overlays(ctx context.Context, q overlaysearch.Query) (overlaysearch.Result, error)
}

// Needs lists what a definition requires of a host.
type Needs interface {
	Of(ctx context.Context, xml []byte) ([]haven.Need, error)
}

// Host is what this package uses of a host.
type Host struct {
	ID         haven.HostID
	Hypervisor Hypervisor
	Images     Images
	Overlays   Overlays
	Needs      Needs // used only for VMs whose needs were listed
	Uptime     func() time.Duration
	Log        *slog.Logger
	// WritableDisks identifies the disks to which a definition writes.
	WritableDisks func(ctx context.Context, xml []byte) ([]haven.WritableDisk, error)
}

const (
	// describeTimeout bounds Describe's search for newer images, so that slow storage cannot prevent a VM from
	// becoming protected.
	describeTimeout = 1200 * time.Millisecond
	// describeTolerance spares a large directory a search for each VM that is recorded.
	describeTolerance = time.Minute
	maxUnused         = 64
)

// Describe returns the facts that the ledger stores with a definition in order to detect later that it is outdated:
// its checksums, its differences from the persistent definition, its block copies, and the newer images that the VM
// does not use. It fails if the VM has changed since xml was read from this host.
func (h Host) Describe(ctx context.Context, info haven.VMInfo, xml []byte) (s haven.DefinitionSource, err error) {
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return s, err
	}
	if info.State.Present() { // Only a running VM shows which images it does not use.
		search, cancel := context.WithTimeout(ctx, describeTimeout)
		// Errors are ignored: at worst, a missed image holds a start.
		found, _, _ := h.newerImages(search, drives, overlaysearch.Query{Tolerance: describeTolerance})
		cancel()
		for _, n := range found[:min(len(found), maxUnused)] {
			s.Unused = append(s.Unused, n.version())
		}
	}
	source, err := h.Hypervisor.Source(ctx, info.ID)
	if err != nil {
		return s, err
	}
	if !bytes.Equal(source.XML, xml) || source.SHA != info.SourceSHA {
		return s, errors.New("it changed while it was read")
	}
	for _, file := range source.BackupFiles {
		s.Unused = append(s.Unused, haven.ImageVersion{Path: file})
	}
	s.DiskSum, s.SHA, s.Uptime = libvirt.DiskSum(drives), source.SHA, h.Uptime()
	s.AbandonedSum = abandonedSum(source.Stored, xml)
	s.Copies = blockCopies(source.Mirrors, drives)
	return s, compareStored(&s, source.Stored, drives)
}

// SaveStored saves this host's definition of a VM, if it has one, before a migration replaces it.
func (h Host) SaveStored(ctx context.Context, id haven.VMID) error {
	source, err := h.Hypervisor.Source(ctx, id)
	if err == nil && source.Stored != nil {
		_, err = h.Hypervisor.SaveDefinition(source.Stored)
	}
	if err != nil && !errors.Is(err, haven.ErrNotFound) {
		return fmt.Errorf("save the definition that %s has of the VM: %w", h.ID, err)
	}
	return nil
}

// compareStored records how a VM's drives differ from its persistent definition, if it has one.
func compareStored(s *haven.DefinitionSource, stored []byte, drives []libvirt.Drive) error {
	if stored == nil {
		return nil
	}
	storedDrives, err := libvirt.Drives(stored)
	if err != nil {
		return fmt.Errorf("read the persistent definition: %w", err)
	}
	s.StoredSHA, s.LiveOnly = libvirt.DefinitionSHA(stored), nil
	for _, d := range slices.Concat(drives, storedDrives) {
		if was := driveOf(storedDrives, d.Target); was != driveOf(drives, d.Target) && !slices.Contains(s.LiveOnly, was) {
			s.LiveOnly = append(s.LiveOnly, was)
		}
	}
	return nil
}

// diskSum returns the checksum of a definition's disks, or 0 if it cannot be read.
func diskSum(xml []byte) haven.DiskSum {
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return 0
	}
	return libvirt.DiskSum(drives)
}

func driveOf(drives []libvirt.Drive, target string) haven.StoredDrive {
	for _, d := range drives {
		if d.Target == target {
			return haven.StoredDrive{Target: target, Image: libvirt.DefinitionSHA([]byte(d.Layers[0].Name))[:16]}
		}
	}
	return haven.StoredDrive{Target: target}
}

// chainOf returns the backing files of an image. The result is empty unless the image is a file or
// a block device.
func (h Host) chainOf(ctx context.Context, l libvirt.Layer) (imagechain.Chain, error) {
	path, err := h.pathOf(ctx, l)
	if path == "" {
		return imagechain.Chain{}, err
	}
	return h.Images.ReadImageChain(ctx, path, l.Format)
}

// pathOf returns the path of an image, or "" if it has none.
func (h Host) pathOf(ctx context.Context, l libvirt.Layer) (string, error) {
	if l.Volume.Name == "" {
		return l.Path, nil
	}
	paths, err := h.Hypervisor.VolumePaths(ctx, []libvirt.Volume{l.Volume})
	if len(paths) == 0 {
		return "", err
	}
	return paths[0], nil
}
