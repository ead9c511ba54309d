package sim

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"io/fs"
	"strings"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
)

// Datastore is shared storage that holds the disks of VMs.
type Datastore struct {
	// Store is the number, from 1, of the heartbeat store that is on it and shares its faults.
	// Zero means none.
	Store int
	// Block makes its disks block devices, whose activity other hosts cannot see, as on LVM.
	Block bool
}

// datastore is a Datastore with each host's access to it.
type datastore struct {
	Datastore
	dir    string
	access *store
}

// DatastoreDir returns the directory of the n-th datastore, from 1.
func DatastoreDir(n int) string {
	if n == 1 {
		return Pool
	}
	return fmt.Sprintf("/data%d", n)
}

func (c *Cluster) addDatastores() {
	all := c.s.Datastores
	switch {
	case len(all) > 0:
	case c.s.PoolApart:
		all = []Datastore{{}}
	default:
		all = []Datastore{{Store: 1}}
	}
	for i, conf := range all {
		d := &datastore{Datastore: conf, dir: DatastoreDir(i + 1), access: newStore(c, len(c.stores)+i)}
		d.access.onNFS = c.s.NFS && !conf.Block
		if conf.Store > 0 {
			d.access = c.stores[conf.Store-1]
		}
		c.datastores = append(c.datastores, d)
	}
}

// DatastoreOf returns the number of the n-th VM's datastore. At the beginning, each host's first
// VM is on the first datastore, its second VM on the second, and so on.
func (c *Cluster) DatastoreOf(n int) int { return 1 + (n-1)/c.s.Hosts%len(c.datastores) }

// onDatastore moves the disk in the n-th VM's definition to its datastore.
func (c *Cluster) onDatastore(xml []byte, n int) []byte {
	return bytes.Replace(xml, []byte(Pool+"/"), []byte(DatastoreDir(c.DatastoreOf(n))+"/"), 1)
}

// datastoreAt returns the datastore of a path. Paths outside
// all of them share the faults of the first.
func (c *Cluster) datastoreAt(path string) (found *datastore) {
	for _, d := range c.datastores {
		if found == nil || strings.HasPrefix(path+"/", d.dir+"/") {
			found = d
		}
	}
	return found
}

// BreakDatastore sets the fault of a host's access to the n-th datastore. An empty fault repairs it.
func (c *Cluster) BreakDatastore(h *Host, n int, f StoreFault) {
	c.recordFault(f != "", h, fmt.Sprintf("its datastore %s %s", DatastoreDir(n), f))
	c.datastores[n-1].access.set(h.ID, f)
}

func (c *Cluster) repairDatastores(h *Host) {
	for _, d := range c.datastores {
		d.access.set(h.ID, "")
	}
}

// writable reports whether the writes of a host's VMs arrive, however slowly.
func (d *datastore) writable(host haven.HostID) bool { return d.access.fault(host).takesWrites() }

func (f StoreFault) takesWrites() bool { return f.serves() || f == StoreLags || f == StoreTears }

// files is the datastores as one process reaches them.
type files struct{ l *processRun }

// open returns the error of opening a path. It waits while the datastore hangs.
func (f files) open(ctx context.Context, path string, write bool) error {
	fault, err := device{f.l.h.c.datastoreAt(path).access, f.l}.enter(ctx, checkDiskRequests)
	switch {
	case fault == StoreUnmounted, fault == StoreForeign:
		err = syscall.ENOENT
	case fault == StoreFails:
		err = syscall.EIO
	case err == nil && write && fault == StoreReadOnly:
		err = syscall.EROFS
	case err == nil:
		return f.l.h.Machine.ReadDisk(path)
	}
	return &fs.PathError{Op: "open", Path: path, Err: err}
}

// read is open with the timeout of the agent's reader processes.
func (f files) read(ctx context.Context, path string) error {
	ctx, cancel := patience.WithTimeout(ctx, f.l.ioTimeout())
	defer cancel()
	return f.open(ctx, path, false)
}

// ReadProbe reads from a disk.
func (f files) ReadProbe(ctx context.Context, path string) error { return f.open(ctx, path, false) }

// Identify returns a disk's identity in the format of package fileid.
func (f files) Identify(ctx context.Context, path string) (string, error) {
	if err := f.read(ctx, path); err != nil {
		return "", err
	}
	if f.l.h.c.datastoreAt(path).Block {
		return fmt.Sprintf("b1:%x:san", crc32.ChecksumIEEE([]byte(path))), nil
	}
	if strings.HasPrefix(path, LocalImages) {
		return fmt.Sprintf("f1:local:%x:::", crc32.ChecksumIEEE([]byte(path))), nil
	}
	return fakehost.NFSIdentity(path), nil
}

// LocalImages begins the paths of the disks that are identified as files on a local file system.
const LocalImages = Pool + "/local/"
