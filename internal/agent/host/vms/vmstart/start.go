// Package vmstart carries out the master's order to start a VM on this host. It first makes sure that the VM will
// get its own disks and firmware state, and not unrelated files that have the same paths here.
package vmstart

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// stepTimeout bounds each step of the preparation. Only the preparation of storage pools has a separate limit.
const stepTimeout = storagewatch.StartTimeout

// Hypervisor is this host's libvirt.
type Hypervisor interface {
	firmware.Reserver
	Disks(xml []byte) ([]string, error)
	PreparePools(ctx context.Context, xml []byte, files ...string) error
	FirmwarePaths(ctx context.Context, xml []byte) (nvram, tpmDir string, err error)
	StartAdapted(ctx context.Context, id haven.VMID, xml []byte, a libvirt.Adaptation) (vmrestart.Outcome, []string, error)
}

// Checker checks whether this host meets a VM's requirements, such as its disks. home is true if the VM last
// ran on this host.
type Checker interface {
	Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck
}

// Firmware is this host's UEFI variables and TPM state; see firmware.Store.
type Firmware interface {
	Present(ctx context.Context, l firmware.Location) bool
	Reset(ctx context.Context, l firmware.Location) error
	Restore(ctx context.Context, state firmware.State, keepLocal bool) error
}

// Host is what starts need of this host.
type Host struct {
	Hypervisor Hypervisor
	Needs      Checker
	Firmware   Firmware
	Files      firmware.Identifier
	Prober     vmrestart.Prober
	// SharedPaths is restart.shared_paths. Nothing at or below them is checked.
	SharedPaths []string
	Log         *slog.Logger
}

// Starter returns the Starter for one order. The keys open its copy of firmware state.
func (h Host) Starter(o haven.Order, xml []byte, details peer.StartDetails, keys firmware.Keys) vmrestart.Starter {
	return &start{Host: h, order: o, xml: xml, details: details, keys: keys, adapt: libvirt.Adaptation{Replaces: details.Replaces, Resume: details.Resume}}
}

type start struct {
	Host
	order   haven.Order
	xml     []byte
	details peer.StartDetails
	keys    firmware.Keys

	prepared bool
	adapt    libvirt.Adaptation
	notes    []string
}

func (s *start) Prepare(ctx context.Context) error {
	var files []string
	for _, need := range s.details.Needs {
		if need.Kind == haven.NeedDisk {
			files = append(files, need.Name)
		}
	}
	if err := s.Hypervisor.PreparePools(ctx, s.xml, files...); err != nil {
		s.Log.Warn("cannot prepare the storage pools of a VM", "vm", s.order.Name, "error", err)
	}
	check := s.checkNeeds
	if !s.details.NeedsListed {
		check = s.checkUnlisted
	}
	disks, err := check(ctx)
	if err != nil {
		return err
	}
	for _, disk := range disks {
		if err := s.probe(ctx, disk); err != nil {
			return err
		}
	}
	if s.details.HasFirmware {
		if err := s.placeFirmware(ctx); err != nil {
			return err
		}
	}
	s.prepared = true
	return nil
}

// Definition returns the VM's definition, which Prepare may have given another file of UEFI variables.
func (s *start) Definition() []byte { return s.xml }

func (s *start) Start(ctx context.Context) (vmrestart.Outcome, []string, error) {
	if !s.prepared {
		// The attempt that prepared this host may have been for an older order.
		if err := s.Prepare(ctx); err != nil {
			return vmrestart.Failed, nil, fmt.Errorf("%w: %w", haven.ErrUnavailable, err)
		}
	}
	outcome, notes, err := s.Hypervisor.StartAdapted(ctx, s.order.VM, s.xml, s.adapt)
	return outcome, slices.Concat(s.notes, notes), err
}

// checkNeeds verifies the needs that hold the VM's data, and returns the paths of its disks.
// The other needs are left to libvirt, which refuses a start without them.
func (s *start) checkNeeds(ctx context.Context) (disks []string, err error) {
	ctx, cancel := patience.WithTimeout(ctx, stepTimeout)
	defer cancel()
	defined, err := s.Hypervisor.Disks(s.xml)
	if err != nil {
		return nil, fmt.Errorf("read definition: %w", err)
	}
	data := slices.DeleteFunc(slices.Clone(s.details.Needs), func(n haven.Need) bool { return !n.HoldsData() })
	for i, check := range s.Needs.Check(ctx, data, s.details.RanHereLast) {
		switch need := data[i]; {
		case check.Met == haven.Yes && need.Kind == haven.NeedDisk && slices.Contains(defined, need.Name):
			disks = append(disks, need.Name)
		case check.Met == haven.Yes:
		case need.Optional():
			s.adapt.EmptyDrives = append(s.adapt.EmptyDrives, need.Name)
		case s.details.AcceptDisks && check.Met == haven.No && s.notLocal(ctx, need):
			s.notes = append(s.notes, fmt.Sprintf("started although %s has changed, as an operator allowed", need.Name))
		case s.details.RanHereLast && check.Met == haven.No && !s.details.AcceptDisks && !check.Unmounted:
			return nil, fmt.Errorf("%s, or if the VM no longer uses it: haven vm retry %s --accept-changed-disks", check, plain.ShellQuote(s.order.Name))
		default:
			return nil, errors.New(check.String())
		}
	}
	return disks, nil
}

// notLocal reports whether a need names a volume, a file on shared storage, or a missing file. A missing file is
// left for libvirt to reject, because the VM may no longer use it.
func (s *start) notLocal(ctx context.Context, need haven.Need) bool {
	if !path.IsAbs(need.Name) {
		return true // a volume
	}
	id, err := s.Files.Identify(ctx, need.Name)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && fileid.Shared(id))
}

// checkUnlisted replaces checkNeeds for a VM whose last host failed before it could identify the VM's disks.
// Without identities to compare, it only requires that the disks are on shared storage, unless the VM last ran
// here. It returns the paths of the disks.
func (s *start) checkUnlisted(ctx context.Context) ([]string, error) {
	ctx, cancel := patience.WithTimeout(ctx, stepTimeout)
	defer cancel()
	disks, err := s.Hypervisor.Disks(s.xml)
	if err != nil {
		return nil, fmt.Errorf("read definition: %w", err)
	}
	for _, disk := range disks {
		if s.details.RanHereLast || s.declaredShared(disk) {
			continue
		}
		id, err := s.Files.Identify(ctx, disk)
		if err != nil {
			return nil, fmt.Errorf("read disk %s: %w", disk, err)
		}
		if !fileid.Shared(id) {
			return nil, fmt.Errorf("the disk %s is not on shared storage here, so it may be an outdated copy (fix: if it is the right one, add it to restart.shared_paths)", disk)
		}
	}
	return disks, nil
}

// probe reads from a disk, so that libvirt is not sent to storage that hangs.
func (s *start) probe(ctx context.Context, disk string) error {
	if s.declaredShared(disk) {
		return nil
	}
	ctx, cancel := patience.WithTimeout(ctx, stepTimeout)
	defer cancel()
	// With root_squash, QEMU's user may have a right that root lacks.
	if err := s.Prober.ReadProbe(ctx, disk); err != nil && !errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("read disk %s: %w", disk, err)
	}
	return nil
}

func (s *start) declaredShared(file string) bool {
	file = path.Clean(file)
	return slices.ContainsFunc(s.SharedPaths, func(p string) bool { return file == p || strings.HasPrefix(file, p+"/") })
}
