package vmneeds

import (
	"context"
	"path/filepath"
	"slices"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// maxBackingDepth is the longest backing chain that libvirt accepts.
const maxBackingDepth = 200

// disks adds the needs of all disks, including those of each image (layer) in their backing chains.
func (l *needList) disks(ctx context.Context) error {
	for i := range l.def.Devices.Disks {
		if err := l.disk(ctx, &l.def.Devices.Disks[i]); err != nil {
			return err
		}
	}
	return nil
}

func (l *needList) disk(ctx context.Context, d *libvirtxml.DomainDisk) error {
	if layerName(d.Source) == "" {
		return nil // An empty drive.
	}
	l.authSecret(d.Auth)
	l.encryptionSecrets(d.Encryption)
	layers, err := l.chain(ctx, d)
	if err != nil {
		return err
	}
	kind := haven.NeedDisk
	if d.Source.StartupPolicy == "optional" {
		kind = NeedOptionalDisk
	}
	top := kind
	if d.Device == "cdrom" || d.Device == "floppy" {
		top = haven.NeedMedium
	}
	for i, s := range layers {
		k := kind
		if i == 0 {
			k = top
		}
		if err := l.layer(ctx, k, s); err != nil {
			return err
		}
		l.encryptionSecrets(s.Encryption)
		if r := s.Reservations; r != nil && r.Managed == "no" && r.Source != nil && r.Source.UNIX != nil {
			l.addFile(useSocket, r.Source.UNIX.Path)
		}
	}
	return nil
}

// layer lists what one image needs.
func (l *needList) layer(ctx context.Context, kind haven.NeedKind, s *libvirtxml.DomainDiskSource) error {
	switch {
	case s.File != nil && s.File.FDGroup == "":
		return l.addIdenticalFile(ctx, kind, s.File.File)
	case s.Volume != nil:
		return l.addVolume(ctx, kind, libvirt.Volume{Pool: s.Volume.Pool, Name: s.Volume.Volume})
	case s.Block != nil:
		return l.addIdenticalFile(ctx, kind, s.Block.Dev)
	case s.Dir != nil:
		return l.addIdenticalFile(ctx, NeedDirectory, s.Dir.Dir)
	case s.VHostUser != nil:
		l.vhostUser((*libvirtxml.DomainChardevSource)(s.VHostUser))
	case s.Network != nil:
		return l.networkLayer(ctx, s.Network)
	}
	return nil
}

// networkLayer lists what QEMU needs on the host to reach an image over the network.
func (l *needList) networkLayer(ctx context.Context, s *libvirtxml.DomainDiskSourceNetwork) error {
	l.authSecret(s.Auth)
	l.diskServers(s.Protocol, s.Name, s.Hosts)
	if s.Config != nil {
		l.addFile(useFile, s.Config.File)
	}
	if s.KnownHosts != nil {
		l.addFile(useFile, s.KnownHosts.Path)
	}
	if s.Identity != nil {
		l.addFile(useFile, s.Identity.Keyfile)
		l.addFile(useSocket, s.Identity.AgentSock)
	}
	return l.blockDriver(ctx, s.Protocol)
}

// layerName identifies an image within one host's definitions. It is empty for no image.
func layerName(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s == nil:
	case s.File != nil:
		return s.File.File
	case s.Block != nil:
		return s.Block.Dev
	case s.Dir != nil:
		return s.Dir.Dir
	case s.Volume != nil && s.Volume.Volume != "":
		return "volume:" + s.Volume.Pool + "/" + s.Volume.Volume
	case s.Network != nil && s.Network.Protocol != "":
		return s.Network.Protocol + ":" + s.Network.Name
	case s.VHostUser != nil && s.VHostUser.UNIX != nil:
		return "vhost-user:" + s.VHostUser.UNIX.Path
	}
	return ""
}

// namedLayers returns the images that a disk element names, from the top down, and the format
// of the last. complete is set when the element says that nothing lies below them.
func namedLayers(d *libvirtxml.DomainDisk) (layers []*libvirtxml.DomainDiskSource, format string, complete bool) {
	layers = append(layers, d.Source)
	if d.Driver != nil {
		format = d.Driver.Type
	}
	for b := d.BackingStore; b != nil; b = b.BackingStore {
		if layerName(b.Source) == "" {
			return layers, format, true
		}
		layers, format = append(layers, b.Source), ""
		if b.Format != nil {
			format = b.Format.Type
		}
	}
	return layers, format, false
}

// chain returns all images of a disk, from the top down, followed by their data files.
// libvirt finds the layers that a definition leaves out in the image headers when it starts
// the VM. Until then only a storage pool that holds the image knows them.
func (l *needList) chain(ctx context.Context, d *libvirtxml.DomainDisk) ([]*libvirtxml.DomainDiskSource, error) {
	layers, format, complete := namedLayers(d)
	last := layers[len(layers)-1]
	if live := l.liveChain(last); live != nil && !complete {
		layers = append(layers, live[1:]...)
	} else if !complete && format != "" && format != "raw" {
		below, err := l.pooledChain(ctx, last)
		if err != nil {
			return nil, err
		}
		layers = append(layers, below...)
	}
	for _, s := range slices.Clone(layers) {
		if live := l.liveChain(s); s.DataStore == nil && live != nil {
			s = live[0]
		}
		if s.DataStore != nil && s.DataStore.Source != nil {
			layers = append(layers, s.DataStore.Source)
		}
	}
	return layers, nil
}

// liveChain returns an image and those below it as the active VM has them, or nil.
func (l *needList) liveChain(s *libvirtxml.DomainDiskSource) []*libvirtxml.DomainDiskSource {
	if l.live == nil {
		return nil
	}
	for i := range l.live.Devices.Disks {
		layers, _, _ := namedLayers(&l.live.Devices.Disks[i])
		if at := slices.IndexFunc(layers, func(o *libvirtxml.DomainDiskSource) bool { return layerName(o) == layerName(s) }); at >= 0 {
			return layers[at:]
		}
	}
	return nil
}

// pooledChain returns the files below an image, as far as this host's storage pools know them.
func (l *needList) pooledChain(ctx context.Context, s *libvirtxml.DomainDiskSource) ([]*libvirtxml.DomainDiskSource, error) {
	if s.File == nil && s.Volume == nil {
		return nil, nil
	}
	const op = "read backing chain"
	paths, err := libvirt.QueryStorage(ctx, l.Client, op, func(c *lv.Libvirt) ([]string, error) { return backingPaths(c, s) })
	if err != nil {
		return nil, libvirt.WrapCallError(op, err)
	}
	var layers []*libvirtxml.DomainDiskSource
	for _, path := range paths {
		// A pool remembers a backing file until it is refreshed, even one that was merged and deleted.
		if _, err := l.Files.Identify(ctx, path); pathAbsent(err) && !l.declaredShared(path) {
			break
		}
		layers = append(layers, &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}})
	}
	return layers, nil
}

// directories lists the host's directories that the guest mounts, and other data outside disks.
func (l *needList) directories(ctx context.Context) error {
	for _, f := range l.def.Devices.Filesystems {
		if f.Source != nil && f.Source.Mount != nil {
			if err := l.addIdenticalFile(ctx, NeedDirectory, f.Source.Mount.Dir); err != nil {
				return err
			}
		}
	}
	for _, m := range l.def.Devices.Memorydevs {
		if m.Source != nil {
			if err := l.addIdenticalFile(ctx, haven.NeedDisk, m.Source.Path); err != nil {
				return err
			}
		}
	}
	for _, lease := range l.def.Devices.Leases {
		if lease.Target != nil {
			if err := l.addIdenticalFile(ctx, haven.NeedDisk, lease.Target.Path); err != nil {
				return err
			}
		}
	}
	return nil
}

// backingPaths returns the backing files of a file or volume, nearest first. It ends with
// the first one that is in no pool, that libvirt cannot describe, or that is raw: a pool guesses formats,
// and believes a header that a guest has written.
func backingPaths(l *lv.Libvirt, s *libvirtxml.DomainDiskSource) ([]string, error) {
	var chain []string
	var path string
	var err error
	if s.Volume != nil {
		path, err = libvirt.VolumePath(l, libvirt.Volume{Pool: s.Volume.Pool, Name: s.Volume.Volume})
	} else {
		path = s.File.File
	}
	for raw := false; !raw && err == nil && len(chain) < maxBackingDepth; {
		if path, raw, err = backingPath(l, path); !filepath.IsAbs(path) || slices.Contains(chain, path) {
			break
		}
		chain = append(chain, path)
	}
	if libvirt.FromLibvirt(err) {
		return chain, nil
	}
	return chain, err
}

// backingPath returns the backing file of an image, and whether the image declares it raw.
func backingPath(l *lv.Libvirt, path string) (backing string, raw bool, err error) {
	vol, err := l.StorageVolLookupByPath(path)
	if err != nil {
		return "", false, err
	}
	text, err := l.StorageVolGetXMLDesc(vol, 0)
	if err != nil {
		return "", false, err
	}
	var v libvirtxml.StorageVolume
	if err := v.Unmarshal(text); err != nil || v.BackingStore == nil {
		return "", false, err
	}
	return v.BackingStore.Path, v.BackingStore.Format != nil && v.BackingStore.Format.Type == "raw", nil
}
