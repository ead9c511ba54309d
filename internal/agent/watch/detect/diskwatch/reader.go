package diskwatch

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"path/filepath"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/storagebeat"
)

// StatResult is the result of one stat.
type StatResult struct {
	Path           string
	Started, Ended time.Time
	Attr           blockio.Attr
	Err            error
}

// lanes is the number of child processes that read disks. Each directory is assigned to one, so that a hung pool
// does not hide activity in another. Directories share lanes if there are too many, which bounds the processes
// that hung mounts can block.
const lanes = 4

// Reader reads attributes of files through this host's own mounts.
type Reader struct {
	children [lanes]*storagebeat.Child
	queues   [lanes]queue
	timeout  func() time.Duration

	mu   sync.Mutex
	dirs map[string]int
}

// NewReader makes a Reader. Command starts a child; see storagebeat.ChildMain.
// Timeout returns the current limit for one operation. No process is started yet.
func NewReader(command []string, timeout func() time.Duration) (*Reader, error) {
	r := &Reader{timeout: timeout, dirs: map[string]int{}}
	for i := range r.children {
		c, err := storagebeat.NewChild(storagebeat.ChildConfig{Command: command, Timeout: config.MaxIOTimeout})
		if err != nil {
			return nil, fmt.Errorf("set up disk reader: %w", err)
		}
		r.children[i], r.queues[i].turn = c, make(chan struct{}, 1)
	}
	return r, nil
}

// Stat returns the attributes of each path, in order. The files of one directory are read sequentially. It returns
// early if ctx ends.
func (r *Reader) Stat(ctx context.Context, paths []string) []StatResult {
	found := make([]StatResult, len(paths))
	r.forEachPath(ctx, paths, func(ctx context.Context, i int, child *storagebeat.Child, hung error) error {
		f := StatResult{Path: paths[i], Started: time.Now(), Err: hung}
		if hung == nil {
			f.Attr, f.Err = child.Stat(ctx, paths[i])
		}
		f.Ended = time.Now()
		found[i] = f
		return f.Err
	})
	return found
}

// Read reads the first block of each file, scheduled as in Stat, and returns one error for each path, in
// order. fs.ErrNotExist comes from the storage itself; fs.ErrPermission may apply only to root.
func (r *Reader) Read(ctx context.Context, paths []string) []error {
	errs := make([]error, len(paths))
	r.forEachPath(ctx, paths, func(ctx context.Context, i int, child *storagebeat.Child, hung error) error {
		if errs[i] = hung; hung == nil {
			_, errs[i] = child.ReadProbe(ctx, paths[i])
		}
		return errs[i]
	})
	return errs
}

// forEachPath processes all files, several lanes at once. After a timeout, the remaining files of that lane get
// the same error, because each would wait as long again.
func (r *Reader) forEachPath(ctx context.Context, paths []string, look func(ctx context.Context, i int, child *storagebeat.Child, hung error) error) {
	var work [lanes][]int
	for i, p := range paths {
		lane := r.lane(filepath.Dir(p))
		work[lane] = append(work[lane], i)
	}
	var wg sync.WaitGroup
	for lane, items := range work {
		if len(items) == 0 {
			continue
		}
		wg.Go(func() {
			var hung error
			for _, i := range items {
				ctx, cancel := context.WithTimeout(ctx, r.timeout())
				err := look(ctx, i, r.children[lane], hung)
				cancel()
				if errors.Is(err, storagebeat.ErrTimeout) || errors.Is(err, storagebeat.ErrStuck) || errors.Is(err, storagebeat.ErrBusy) {
					hung = err
				}
			}
		})
	}
	wg.Wait()
}

// maxDirs bounds the directories that get lanes in round-robin order. Further ones are assigned by hash.
const maxDirs = 64

func (r *Reader) lane(dir string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n, ok := r.dirs[dir]; ok {
		return n
	}
	if n := len(r.dirs); n < maxDirs {
		r.dirs[dir] = n % lanes
		return n % lanes
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(dir)) // never fails
	return int(h.Sum32() % lanes)
}

// Rest ends the idle children and reaps those that hung. It returns false if one remains.
func (r *Reader) Rest() bool {
	none := true
	for _, c := range r.children {
		none = c.Rest() && none
	}
	return none
}

// Stats returns the counters of each child process.
func (r *Reader) Stats() []storagebeat.ChildStats {
	stats := make([]storagebeat.ChildStats, 0, lanes)
	for _, c := range r.children {
		stats = append(stats, c.Stats())
	}
	return stats
}

// Close ends the children.
func (r *Reader) Close() error {
	var errs []error
	for _, c := range r.children {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
