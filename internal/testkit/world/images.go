package world

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// DiskChange is a way in which a running VM switches its first disk to another image.
type DiskChange string

// The changes that backup tools and operators make.
const (
	Snapshot      DiskChange = "snapshot"                 // to a new overlay
	Commit        DiskChange = "commit"                   // to the backing file; the overlay is deleted
	CommitAndKeep DiskChange = "commit, keep the overlay" // likewise, but it stays
	Copy          DiskChange = "copy"                     // to a new image; the old one stays, and shows nothing of that
	BeginCopy     DiskChange = "begin a copy"             // to no other image yet; the next Copy pivots to its target
)

// OutdatedStart is the event of a VM that starts from another image than it wrote to last, or
// from memory that is older than its disks.
const OutdatedStart Kind = "outdated-start"

// image is a file on shared storage. One that is not recorded is a raw image that was never replaced.
type image struct {
	backing  string
	modified int64
	deleted  bool
	posesOn  string // the backing file in a header that its guest has written
}

func (i image) format() string {
	if i.backing == "" {
		return "raw"
	}
	return "qcow2"
}

// ChangeDisk switches a running VM to another image, and reports whether it could.
func (m *Machine) ChangeDisk(id haven.VMID, how DiskChange) (done bool) {
	m.use(id, haven.VMRunning, func(v *vm) {
		if len(v.disks) == 0 || v.overtaken || !m.reaches(v.disks[0]) || m.lacksDisk(v.disks[0]) {
			return
		}
		w, from := m.w, v.disks[0]
		old, to := w.images[from], fmt.Sprintf("%s.%d", strings.TrimSuffix(from, path.Ext(from)), w.writes+1)
		if v.copyTo != "" && how != Copy { // A disk has one block job at a time.
			return
		}
		switch how {
		case BeginCopy:
			w.writes++
			v.copyTo, done = to, true
			return
		case Snapshot:
			w.images[to] = image{backing: from}
		case Commit, CommitAndKeep:
			if to = old.backing; to == "" {
				return
			}
			old.deleted = how == Commit
			w.images[from] = old
		case Copy:
			to, v.copyTo = cmp.Or(v.copyTo, to), ""
		}
		w.write(id, to)
		v.setXML(w.withNewestDisk(id, v.xml))
		v.disks = slices.Concat([]string{to}, v.disks[1:])
		m.define(v)
		done = true
	})
	return done
}

// Copying reports whether a VM has a block copy running on the machine.
func (m *Machine) Copying(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	return v != nil && len(v.source().Mirrors) > 0
}

// ForgeHeader has a guest write a qcow2 header to its raw disk, with a neighbour's newest image as the
// backing file.
func (w *World) ForgeHeader(disk string, neighbour haven.VMID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writes++
	w.images[disk] = image{posesOn: w.newest[neighbour], modified: w.writes}
}

// write makes an image the one with a VM's newest data. The world is locked.
func (w *World) write(id haven.VMID, disk string) {
	w.writes++
	i := w.images[disk]
	i.modified = w.writes
	w.images[disk], w.newest[id] = i, disk
}

// checkDisk records it when a VM starts from an outdated image. The world is locked.
func (m *Machine) checkDisk(v *vm, how How) {
	if newest := m.w.newest[v.info.ID]; newest != "" && newest != v.disks[0] {
		m.tell(OutdatedStart, v, how, "%s starts on %s from %s, but its data is in %s", v.info.Name, m.id, v.disks[0], newest)
		m.w.write(v.info.ID, v.disks[0])
	}
}

// withNewestDisk gives a definition the image with the VM's newest data, and names its backing chain as
// libvirt does after a snapshot. The world is locked.
func (w *World) withNewestDisk(id haven.VMID, xml []byte) []byte {
	top := w.newest[id]
	if top == "" {
		return xml
	}
	chain, end := "", ""
	for disk := w.images[top].backing; disk != ""; disk = w.images[disk].backing {
		chain += fmt.Sprintf("<backingStore type='file'><format type='%s'/><source file='%s'/>", w.images[disk].format(), disk)
		end += "</backingStore>"
	}
	before, rest, _ := bytes.Cut(xml, []byte("<disk "))
	_, after, _ := bytes.Cut(rest, []byte("</disk>"))
	return fmt.Appendf(nil, "%s<disk type='file' device='disk'><driver type='%s'/><source file='%s'/>%s<target dev='vda'/></disk>%s",
		before, w.images[top].format(), top, chain+end, after)
}

// WithNewestDisk returns a VM's definition as a user who knows its disks would write it.
func (w *World) WithNewestDisk(id haven.VMID, xml []byte) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.withNewestDisk(id, xml)
}

// setXML changes a VM's definition.
func (v *vm) setXML(xml []byte) {
	drives, _ := libvirt.Drives(xml) // It has been parsed before.
	v.xml, v.info.DefinitionSHA, v.info.DiskSum = xml, libvirt.DefinitionSHA(xml), libvirt.DiskSum(drives)
}

// source returns a VM's definitions. In this world a change to a running VM is always persistent too.
func (v *vm) source() libvirt.Source {
	s := libvirt.Source{XML: v.xml, SHA: v.info.DefinitionSHA[:8]}
	if v.info.Persistent {
		s.Stored, s.SHA = v.xml, v.info.DefinitionSHA[:16]
	}
	if v.copyTo != "" {
		s.SHA += " copying"
		s.Mirrors = []libvirt.Mirror{{Target: "vda", To: libvirt.FileLayer(v.copyTo, "raw")}}
	}
	if !v.info.State.Present() {
		s.SHA, s.Mirrors = "", nil
	}
	return s
}

// Source returns a VM's definitions.
func (h *Hypervisor) Source(ctx context.Context, id haven.VMID) (libvirt.Source, error) {
	if err := h.enter(ctx); err != nil {
		return libvirt.Source{}, err
	}
	defer h.m.w.mu.Unlock()
	if v := h.m.vms[id]; v != nil {
		return v.source(), nil
	}
	return libvirt.Source{}, haven.ErrNotFound
}

// InactiveDefinition returns the persistent definition of a VM that does not run on the machine, or else nil.
func (m *Machine) InactiveDefinition(id haven.VMID) []byte {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if v := m.vms[id]; v != nil && !v.info.State.Present() {
		return v.source().Stored
	}
	return nil
}

// UserDefine defines a VM that does not run on the machine, and reports whether it could.
func (m *Machine) UserDefine(xml []byte) bool {
	v, err := parse(xml)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if err != nil || !m.on || m.vms[v.info.ID] != nil && m.vms[v.info.ID].info.State.Present() {
		return false
	}
	m.define(v)
	m.hint()
	return true
}

// ImageChain returns an image with its backing files, as in [imagechain.Read].
func (m *Machine) ImageChain(disk string) (imagechain.Chain, error) {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.images[disk].deleted {
		return imagechain.Chain{}, fmt.Errorf("open %s: %w", disk, fs.ErrNotExist)
	}
	return imagechain.Chain{Image: w.describeImage(disk), Backing: w.backingFiles(disk), Complete: true}, nil
}

// Overlays returns the overlays of an image, newest first.
func (m *Machine) Overlays(disk string) (all []imagechain.Image) {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range slices.Sorted(maps.Keys(w.images)) {
		if slices.Contains(w.backingFiles(p), w.describeImage(disk)) || w.images[p].posesOn == disk {
			all = append(all, w.describeImage(p))
		}
	}
	slices.SortStableFunc(all, func(a, b imagechain.Image) int { return cmp.Compare(b.Modified, a.Modified) })
	return all
}

// describeImage and backingFiles need the world locked.
func (w *World) describeImage(p string) imagechain.Image {
	return imagechain.Image{Path: p, Format: w.images[p].format(), Modified: w.images[p].modified}
}

func (w *World) backingFiles(p string) (all []imagechain.Image) {
	for !w.images[p].deleted && w.images[p].backing != "" {
		p = w.images[p].backing
		all = append(all, w.describeImage(p))
	}
	return all
}

// ImageUsage returns QEMU's locks on an image, as in [imagelock.UsageOf]. Each directory is a mount. A world without
// leases has no locks.
func (m *Machine) ImageUsage(disk string) (imagelock.Usage, error) {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.images[disk].deleted {
		return imagelock.Usage{}, fmt.Errorf("open %s: %w", disk, fs.ErrNotExist)
	}
	var written []string
	for _, l := range w.locked {
		if time.Now().Before(l.until) {
			written = append(written, l.disks...)
		}
	}
	for _, user := range w.machines {
		for _, v := range user.vms {
			if w.lease > 0 && user.on && executes(v.info) && user.writes(v) {
				written = append(written, v.disks...)
			}
		}
	}
	u := imagelock.Usage{Mount: path.Dir(disk), Written: slices.Contains(written, disk)}
	for _, layer := range written {
		for ; layer != ""; layer = w.images[layer].backing {
			u.Read = u.Read || layer == disk
		}
	}
	return u, nil
}
