package world

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// Needs lists what the VMs of this world require of a host, as vmneeds.Needs does on NFS.
type Needs struct{ Files vmneeds.Files }

// Of lists the images, the name and the network filters of a definition.
func (n Needs) Of(ctx context.Context, xml []byte) (all []haven.Need, _ error) {
	p, err := libvirt.Parse(xml)
	if err != nil {
		return nil, err
	}
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return nil, err
	}
	for _, drive := range drives {
		kind := haven.NeedDisk
		if slices.ContainsFunc(p.Disks, func(d libvirt.Disk) bool { return d.Target == drive.Target && d.Device == "cdrom" }) {
			kind = haven.NeedMedium
		}
		for _, layer := range drive.Layers {
			if layer.Path == "" {
				continue
			}
			id, err := n.identity(ctx, layer.Path)
			if err != nil {
				return nil, err
			}
			all = append(all, haven.Need{Kind: kind, Name: layer.Path, Value: id})
		}
	}
	all = append(all, haven.Need{Kind: vmneeds.NeedName, Name: p.Name, Value: string(p.ID)})
	for _, filter := range Filters(xml) {
		all = append(all, haven.Need{Kind: vmneeds.NeedFilter, Name: filter})
	}
	return all, nil
}

// WritableDisks identifies the disks of a definition.
func (n Needs) WritableDisks(ctx context.Context, xml []byte) ([]haven.WritableDisk, error) {
	paths, err := DiskPaths(xml)
	if err != nil {
		return nil, err
	}
	return n.IdentifyImages(ctx, paths)
}

// IdentifyImages identifies image files. One that is missing or forbidden is identified by its path.
func (n Needs) IdentifyImages(ctx context.Context, paths []string) (all []haven.WritableDisk, _ error) {
	for _, path := range paths {
		if path == "" {
			continue
		}
		id, err := n.identity(ctx, path)
		if err != nil {
			return nil, err
		}
		if id == "" {
			id = diskid.Remote(path)
		}
		all = append(all, haven.WritableDisk{Name: path, ID: id})
	}
	return all, nil
}

// identity returns "" for a file that is missing or forbidden, because asking again would not help.
func (n Needs) identity(ctx context.Context, path string) (string, error) {
	id, err := n.Files.Identify(ctx, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return "", fmt.Errorf("identify %s: %w", path, err)
	}
	return id, nil
}

// Filters lists the network filters that a definition refers to.
func Filters(xml []byte) (names []string) {
	for _, rest := range strings.Split(string(xml), "<filterref filter='")[1:] {
		name, _, _ := strings.Cut(rest, "'")
		names = append(names, name)
	}
	return names
}
