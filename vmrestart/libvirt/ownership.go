package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// ImageLocks protects the images that a VM on another host may be using. libvirt gives a VM's
// images to root when it stops or QEMU fails to start, and on NFS their other user then gets
// I/O errors.
type ImageLocks interface {
	// InUse returns an image whose locks would make QEMU refuse a writer, or "".
	InUse(ctx context.Context, paths []string) (string, error)
	// KeepOwners keeps libvirt from changing the files' owners until release is called.
	KeepOwners(ctx context.Context, paths []string) (release func() error, err error)
	// SetAside renames the images that exist. If a QEMU has one open, it renames none and returns that one.
	SetAside(ctx context.Context, paths []string) (inUse string, err error)
	// DeleteAside deletes what SetAside has made of these images.
	DeleteAside(ctx context.Context, paths []string) error
}

// lockTestTimeout bounds the test of image locks before a start.
const lockTestTimeout = 2 * time.Second

// refuseLocked returns ErrLocked if QEMU would fail on the lock of an image, because that failure
// would take the image from the lock's holder. If the locks cannot be tested, QEMU decides.
func (c *Client) refuseLocked(ctx context.Context, l *lv.Libvirt, xml string) error {
	var def libvirtxml.Domain
	if err := def.Unmarshal(xml); err != nil {
		return err
	}
	paths, err := exclusiveImages(&def, volumePaths(l))
	if err != nil || len(paths) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lockTestTimeout)
	defer cancel()
	path, err := c.opts.Images.InUse(ctx, paths)
	if err != nil {
		c.opts.Log.Info("cannot test the locks of a VM's images before its start", "vm", def.Name, "error", err)
	}
	if path == "" {
		return nil
	}
	return lockedError(path)
}

func lockedError(path string) error {
	return &Error{Op: "start VM", Kind: ErrLocked, Err: fmt.Errorf(`another process holds QEMU's "write" lock on %s`, path)}
}

// DestroyCopy ends a VM at once, and leaves the owners of its files on shared storage as they are,
// so that another copy or another VM keeps its access. If it has such files, libvirt needs ten
// seconds or more to clean up. vm is a name or a UUID. A VM that is not active is haven.ErrNotFound.
func (c *Client) DestroyCopy(ctx context.Context, vm string) error {
	const op = "destroy copy of VM"
	sent, err := c.modifyingCall(ctx, op, func(ctx context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := LookupDomain(l, haven.VMID(vm))
		if lv.IsNotFound(err) || errors.Is(err, haven.ErrNotFound) {
			d, err = l.DomainLookupByName(vm)
		}
		if err != nil {
			return err
		}
		if active, err := l.DomainIsActive(d); err != nil {
			return err
		} else if active == 0 {
			return &Error{Op: op, Kind: haven.ErrNotFound, Err: errors.New("it is not active")}
		}
		return c.destroyKeepingFiles(ctx, l, d, func() error {
			if !send() {
				return haven.ErrUnavailable
			}
			return nil
		})
	})
	return classifyChangeError(op, sent, err)
}

// destroyKeepingFiles locks a domain's files, and then destroys it unless lastCheck fails.
func (c *Client) destroyKeepingFiles(ctx context.Context, l *lv.Libvirt, d lv.Domain, lastCheck func() error) error {
	const op = "protect the files of VM"
	xml, err := l.DomainGetXMLDesc(d, 0)
	if err != nil {
		return err
	}
	var def libvirtxml.Domain
	if err := def.Unmarshal(xml); err != nil {
		return err
	}
	paths, err := c.opts.relabelledFiles(&def, volumePaths(l))
	if err != nil {
		return err
	}
	release, err := c.opts.Images.KeepOwners(ctx, paths)
	if err != nil {
		return &Error{Op: op, Kind: ErrFailed, Err: err}
	}
	if err = lastCheck(); err == nil {
		err = c.destroyKeepingTPM(l, d, &def)
	}
	if failure := release(); failure != nil && err == nil {
		return &Error{Op: op, Kind: ErrFailed, Err: fmt.Errorf("the copy is destroyed, but the owners of its files are not verified: %w", failure)}
	}
	return err
}

// destroyKeepingTPM defines a transient domain with a TPM for as long as it takes to destroy it.
// Otherwise libvirt deletes the TPM's state, which may be on shared storage.
func (c *Client) destroyKeepingTPM(l *lv.Libvirt, d lv.Domain, def *libvirtxml.Domain) error {
	destroy := func() error { return l.DomainDestroyFlags(d, lv.DomainDestroyDefault) }
	if c.opts.tpmPath(def) == "" {
		return destroy()
	}
	persistent, err := l.DomainIsPersistent(d)
	if err != nil {
		return err
	}
	if persistent != 0 {
		return destroy()
	}
	xml, err := l.DomainGetXMLDesc(d, definitionFlags)
	if err != nil {
		return err
	}
	if _, err := l.DomainDefineXMLFlags(xml, 0); err != nil {
		return err
	}
	if err := destroy(); err != nil {
		return err
	}
	const drop = lv.DomainUndefineSnapshotsMetadata | lv.DomainUndefineCheckpointsMetadata
	if err := c.refuseSharedFiles(d.Name, drop); err != nil {
		c.opts.Log.Warn("the destroyed copy of a VM stays defined", "vm", d.Name, "error", err)
		return nil
	}
	return undefine(l, d, []byte(xml), drop)
}

// relabelledFiles lists the files that QEMU keeps open, and that libvirt gives to root when the
// domain stops. It does not do so with backing files, read-only or shareable disks, or TPM state.
func (o Options) relabelledFiles(def *libvirtxml.Domain, pathOf volumeFinder) ([]string, error) {
	paths, err := exclusiveImages(def, pathOf)
	if nvram, _ := o.nvramPath(def); nvram != "" { // With an error, it is not in a file.
		paths = append(paths, nvram)
	}
	return append(paths, memoryFiles(def)...), err
}

// memoryFiles lists the files of a domain's NVDIMM and virtio-pmem devices.
func memoryFiles(def *libvirtxml.Domain) (paths []string) {
	for _, m := range cmp.Or(def.Devices, &libvirtxml.DomainDeviceList{}).Memorydevs {
		if m.Source != nil && m.Source.Path != "" {
			paths = append(paths, m.Source.Path)
		}
	}
	return paths
}

// volumeFinder returns the path of a pool's volume, or "" if it has none.
type volumeFinder func(Volume) (string, error)

// volumePaths returns a volumeFinder that asks libvirt.
func volumePaths(l *lv.Libvirt) volumeFinder {
	return func(v Volume) (string, error) {
		path, err := VolumePath(l, v)
		if err != nil && FromLibvirt(err) {
			return "", nil
		}
		return path, err
	}
}

// exclusiveImages lists the image files that a domain writes to and shares with no other writer.
func exclusiveImages(def *libvirtxml.Domain, pathOf volumeFinder) ([]string, error) {
	var sources []*libvirtxml.DomainDiskSource
	for _, d := range cmp.Or(def.Devices, &libvirtxml.DomainDeviceList{}).Disks {
		if d.Source == nil || d.ReadOnly != nil || d.Shareable != nil || d.Transient != nil || d.Device == "cdrom" {
			continue
		}
		sources = append(sources, d.Source)
		if data := d.Source.DataStore; data != nil && data.Source != nil {
			sources = append(sources, data.Source)
		}
		if d.Mirror != nil && d.Mirror.Source != nil {
			sources = append(sources, d.Mirror.Source)
		}
	}
	var paths []string
	for _, s := range sources {
		switch {
		case s.File != nil && s.File.FDGroup == "":
			paths = append(paths, s.File.File)
		case s.Volume != nil:
			path, err := pathOf(Volume{s.Volume.Pool, s.Volume.Volume})
			if err != nil {
				return nil, err
			}
			paths = append(paths, path)
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return !filepath.IsAbs(path) }), nil
}
