package sim

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
)

// diskPool simulates the shared storage of the VMs' disks. A running VM writes continuously as long as its
// host runs and reaches the pool.
type diskPool struct {
	c *Cluster

	mu     sync.Mutex
	writes map[string]int64 // the number of observed writes, by path
	blind  bool             // see BlindDisks
}

// BlindDisks makes every stat of a VM disk fail, or succeed again. The VMs can still write.
func (c *Cluster) BlindDisks(blind bool) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.pool.blind = blind
}

func (p *diskPool) isBlind() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.blind
}

func newDiskPool(c *Cluster) *diskPool { return &diskPool{c: c, writes: map[string]int64{}} }

// works reports whether a machine reaches the pool.
func (p *diskPool) works(host haven.HostID) bool { return p.writable(host, Pool) }

// writable reports whether a machine's writes to a path arrive.
func (p *diskPool) writable(host haven.HostID, path string) bool {
	return p.c.datastoreAt(path).writable(host)
}

// attr returns a disk's attributes. A file's timestamps advance on each call while a VM writes to it.
func (p *diskPool) attr(path string) blockio.Attr {
	if p.c.datastoreAt(path).Block {
		return blockio.Attr{Dev: 1, Ino: 1, FileSystem: "devtmpfs"}
	}
	writing := false
	for _, id := range p.c.World.Writers(path) {
		if h := p.c.Host(id); h != nil && !h.frozen() && p.writable(id, path) {
			writing = true
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if writing {
		p.writes[path]++
	}
	return blockio.Attr{
		Dev: 1, Ino: 1, Size: 1 << 30, MTime: p.writes[path], CTime: p.writes[path], Regular: true, FileSystem: "nfs", Shared: true,
	}
}

// vmDisks is one process's handle on the pool.
type vmDisks struct {
	p *diskPool
	l *processRun
}

var _ detect.Disks = vmDisks{}

// Written lists the disks of a definition.
func (d vmDisks) Written(xml []byte) ([]diskwatch.Disk, error) {
	return fakehost.Share{}.Written(xml)
}

// Rest does nothing, because the simulation has no idle worker process to stop.
func (d vmDisks) Rest() bool { return true }

// each visits all paths concurrently, so that one that hangs delays no other.
func (d vmDisks) each(paths []string, visit func(i int, path string)) {
	var wg sync.WaitGroup
	for i, path := range paths {
		wg.Go(func() { visit(i, path) })
	}
	wg.Wait()
}

// Stat returns the attributes of each disk, or its error.
func (d vmDisks) Stat(ctx context.Context, paths []string) []diskwatch.StatResult {
	found := make([]diskwatch.StatResult, len(paths))
	d.each(paths, func(i int, path string) {
		f := diskwatch.StatResult{Path: path, Started: time.Now(), Err: files{d.l}.read(ctx, path)}
		if f.Err == nil && d.p.isBlind() {
			f.Err = errIO
		}
		if f.Err == nil {
			f.Attr = d.p.attr(path)
		}
		f.Ended = time.Now()
		found[i] = f
	})
	return found
}

// Read returns the result of a read from each disk.
func (d vmDisks) Read(ctx context.Context, paths []string) []error {
	errs := make([]error, len(paths))
	d.each(paths, func(i int, path string) {
		errs[i] = files{d.l}.read(ctx, path)
	})
	return errs
}
