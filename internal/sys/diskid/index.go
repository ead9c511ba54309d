package diskid

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// Writer is a VM that writes to a disk.
type Writer struct {
	haven.DiskWriter
	Host  haven.HostID // the host that determined the disk's identity
	Since time.Time    // when it entered the index
}

// Index finds the VMs that write to a disk, without scanning all disks. Each entry comes from a source
// of type S, such as the host that reported it, and Set replaces all entries of one source at once.
// The zero value is an empty index.
type Index[S comparable] struct {
	sources map[S][]*Writer
	buckets map[bucket][]*Writer
}

// bucket is the map key for writers that may have the same disk. It keeps a host's local disks apart
// from shared disks and from other hosts' local disks. On cloned hosts, local disks have the same paths
// and inode numbers, and would otherwise all be compared with each other.
type bucket struct {
	key   string
	local bool
	host  haven.HostID // empty in the bucket for the local disks of all hosts
}

func (w *Writer) buckets() (all []bucket) {
	local := !Shared(w.Disk.ID)
	indexed := append(keys(w.Disk.ID), w.Disk.Name)
	if fileid.IsDevice(w.Disk.ID) {
		indexed = slices.Concat(fileid.KeysAsEnclosing(w.Disk.ID), []string{w.Disk.Name}, partKeys(fileid.EnclosingKeys(w.Disk.ID)))
	}
	for _, key := range indexed {
		if all = append(all, bucket{key: key, local: local}); local {
			all = append(all, bucket{key, true, w.Host})
		}
	}
	return all
}

// partKeys returns the keys under which the parts of some devices are indexed. Only a writer of such a device looks them
// up, so the many volumes of one disk are not compared with each other.
func partKeys(devices []string) []string {
	all := make([]string, len(devices))
	for i, device := range devices {
		all[i] = "part of " + device
	}
	return all
}

// Set replaces the writers of a source, and returns those that are new. It allocates nothing if
// they are unchanged.
func (x *Index[S]) Set(source S, host haven.HostID, list []haven.DiskWriter, now time.Time) (added []*Writer) {
	if slices.EqualFunc(x.sources[source], list, func(w *Writer, d haven.DiskWriter) bool { return w.Host == host && w.DiskWriter == d }) {
		return nil
	}
	if x.sources == nil {
		x.sources, x.buckets = map[S][]*Writer{}, map[bucket][]*Writer{}
	}
	old, next := x.sources[source], make([]*Writer, 0, len(list))
	for _, d := range list {
		if i := slices.IndexFunc(old, func(w *Writer) bool { return w.Host == host && w.DiskWriter == d }); i >= 0 {
			next = append(next, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		w := &Writer{DiskWriter: d, Host: host, Since: now}
		next, added = append(next, w), append(added, w)
		for _, b := range w.buckets() {
			x.buckets[b] = append(x.buckets[b], w)
		}
	}
	for _, w := range old {
		for _, b := range w.buckets() {
			if x.buckets[b] = slices.DeleteFunc(x.buckets[b], func(o *Writer) bool { return o == w }); len(x.buckets[b]) == 0 {
				delete(x.buckets, b)
			}
		}
	}
	if x.sources[source] = next; len(next) == 0 {
		delete(x.sources, source)
	}
	return added
}

// Prune removes the sources that are gone.
func (x *Index[S]) Prune(gone func(S) bool) {
	for source := range x.sources {
		if gone(source) {
			x.Set(source, "", nil, time.Time{})
		}
	}
}

// Has reports whether a source still lists a writer that Set returned.
func (x *Index[S]) Has(source S, w *Writer) bool { return slices.Contains(x.sources[source], w) }

// Conflicts returns the other VMs that write to w's disk, unless both declare it shareable. A block device
// also conflicts with the partitions and volumes in it.
func (x *Index[S]) Conflicts(w *Writer) []*Writer {
	found := x.find(w, keys(w.Disk.ID), func(o *Writer) bool {
		return SameDisk(w.Disk, o.Disk, w.Host == o.Host) || (w.Host == o.Host && w.Disk == o.Disk)
	})
	if !fileid.IsDevice(w.Disk.ID) {
		return found
	}
	overlapping := append(fileid.EnclosingKeys(w.Disk.ID), partKeys(fileid.KeysAsEnclosing(w.Disk.ID))...)
	return append(found, x.find(w, overlapping, func(*Writer) bool { return true })...)
}

// AtPath is like Conflicts for whatever is at the path of w's disk now, on its host or on shared
// storage. That may be another file than the one that was identified.
func (x *Index[S]) AtPath(w *Writer) []*Writer {
	if !path.IsAbs(w.Disk.Name) {
		return nil
	}
	device := strings.HasPrefix(w.Disk.Name, "/dev/") // Each host names its devices by itself.
	return x.find(w, []string{w.Disk.Name}, func(o *Writer) bool { return w.Host == o.Host || (!device && Shared(w.Disk.ID) && Shared(o.Disk.ID)) })
}

func (x *Index[S]) find(w *Writer, keys []string, same func(*Writer) bool) (found []*Writer) {
	host := w.Host
	if Shared(w.Disk.ID) {
		host = "" // Any host may be the file server, to which the file is local.
	}
	for _, key := range keys {
		for _, o := range slices.Concat(x.buckets[bucket{key: key}], x.buckets[bucket{key, true, host}]) {
			if o.VM != w.VM && (!o.Disk.Shareable || !w.Disk.Shareable) && same(o) {
				found = append(found, o)
			}
		}
	}
	return found
}

// WritersOf lists the disks of one VM for [Index.Set].
func WritersOf(id haven.VMID, disks []haven.WritableDisk) []haven.DiskWriter {
	list := make([]haven.DiskWriter, len(disks))
	for i, disk := range disks {
		list[i] = haven.DiskWriter{VM: id, Disk: disk}
	}
	return list
}
