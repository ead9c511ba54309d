// Package storagewatch tests whether this host can use the storage that holds the disks of VMs, and
// whether that is nearly full. It also rehearses the search for newer overlays in their directories.
// It probes each mount or block device once, however many disks it holds and however many callers ask.
package storagewatch

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"syscall"
	"time"
)

// StartTimeout caps the configured timeout of a storage check before a VM starts on another host.
const StartTimeout = 5 * time.Second

const (
	// answerWithin is how long Check waits for probes. An operator may be waiting for a plan.
	answerWithin = 800 * time.Millisecond
	// hungAfter is how long a probe may take. Storage that was slow before gets up to twice as long.
	hungAfter = 4 * time.Second
	// slowProbes is how many probes in a row must exceed the timeout for a storage to be Slow. A single
	// one is harmless, because starts are retried.
	slowProbes = 2
	// forgetAfter is how long the latest result of a storage is kept.
	forgetAfter = 5 * time.Minute
	// inUseFor is how long a storage counts as in use after its latest probe.
	inUseFor = time.Minute
	// maxProbes limits the concurrent probes of mounts, and separately those of devices. Each may
	// leave a process blocked in the kernel.
	maxProbes = 8
	// maxSamples is how many disks of a storage are tried to find one that exists.
	maxSamples = 8
)

// Disk is a file or block device of a VM.
type Disk struct {
	Path  string `json:"path"`
	Write bool   `json:"write,omitempty"` // a VM writes to it
}

// State is the outcome of a probe.
type State string

// The states of a storage.
const (
	OK       State = "ok"
	Pending  State = "pending" // the probe is still running
	Missing  State = "missing" // the disks do not exist here; a start may yet activate them
	ReadOnly State = "read-only"
	Failing  State = "failing"
	Slow     State = "slow" // it answers, but the checks before a start would time out
	Hung     State = "hung"
)

// Storage is a mount or a block device.
type Storage struct {
	Name string `json:"name"` // the mount point, or the device's path
	// Mount distinguishes mounts on the same point. It is empty for a device.
	Mount string `json:"mount,omitempty"`
}

// Result is the state of one storage.
type Result struct {
	Storage
	State State  `json:"state"`
	Error string `json:"error,omitempty"` // if it is Failing
	// Stale is set if it is Failing because the server no longer accepts the mount's file handles.
	Stale bool `json:"stale,omitempty"`
	// Shortage is set if it was nearly full in the last probe that succeeded.
	Shortage Shortage `json:"shortage,omitzero"`
	// Disks are the indexes of its disks in the argument of Check. They are omitted if it is OK and has no shortage.
	Disks []int `json:"disks,omitempty"`
	// Folders are its directories in which the search for newer overlays is not known to finish.
	Folders []Folder `json:"folders,omitempty"`
}

// Location is where a disk is.
type Location struct {
	Storage
	Path string // of the disk, after following symbolic links
}

// Host is this host's access to storage. Its methods return when their context ends.
type Host interface {
	// Locate returns one location for each disk.
	Locate(ctx context.Context, disks []Disk) ([]Location, error)
	// Probe tests and measures a disk's storage, and waits for as long as that hangs. Its error matches
	// fs.ErrNotExist, syscall.EROFS or syscall.ESTALE where these are the cause.
	Probe(ctx context.Context, disk Disk) (Space, error)
}

// Watcher runs the probes. It is safe for concurrent use.
type Watcher struct {
	host            Host
	timeout         func() time.Duration
	ctx             context.Context // of the probes, which outlast their callers
	stop            context.CancelFunc
	running         sync.WaitGroup
	mounts, devices chan struct{} // one token for each running probe

	mu     sync.Mutex
	probes map[Storage]*probe // the latest of each storage
	// rehearsals is nil unless RehearseSearches was called.
	rehearsals *rehearsals
}

// probe is one test of a storage. Watcher.mu guards its fields.
type probe struct {
	done         chan struct{}
	begun, ended time.Time
	// err, took and slow are those of the previous probe until this one has ended.
	err  error
	took time.Duration
	slow int // how many probes in a row exceeded the timeout
	// shortage is that of the last probe that succeeded.
	shortage Shortage
}

// New returns a Watcher. Timeout returns how long the checks before a start wait for one disk.
// The caller must call Run.
func New(host Host, timeout func() time.Duration) *Watcher {
	w := &Watcher{host: host, timeout: timeout, probes: map[Storage]*probe{}, mounts: make(chan struct{}, maxProbes), devices: make(chan struct{}, maxProbes)}
	w.ctx, w.stop = context.WithCancel(context.Background())
	return w
}

// Run waits until ctx ends, and then ends the probes.
func (w *Watcher) Run(ctx context.Context) {
	<-ctx.Done()
	w.mu.Lock()
	w.stop()
	w.mu.Unlock()
	w.running.Wait()
}

// Check probes the storage of the disks, and returns within a second. A probe that takes longer
// goes on, and later calls report on it instead of starting another.
func (w *Watcher) Check(ctx context.Context, disks []Disk) ([]Result, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	places, err := w.host.Locate(ctx, disks)
	if err != nil {
		return nil, err
	}
	results, samples := group(disks, places)
	probes, err := w.start(results, samples)
	if err != nil {
		return nil, err
	}
	for _, p := range probes {
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, p := range probes {
		r := &results[i]
		r.State, r.Shortage = p.state(time.Now()), p.shortage
		w.addFolders(r, disks)
		switch r.State {
		case OK:
			if !r.Shortage.Exists() {
				r.Disks = nil
			}
		case Failing:
			r.Error, r.Stale = p.err.Error(), errors.Is(p.err, syscall.ESTALE)
		default:
		}
	}
	w.beginRehearsals()
	return results, w.ctx.Err() // A probe that was cut short says nothing about its storage.
}

// InUse returns the names of the mounts and devices on which recent probes looked for disks that exist, sorted.
func (w *Watcher) InUse() (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for storage, p := range w.probes {
		recent := p.ended.IsZero() || time.Since(p.ended) < inUseFor
		if recent && !errors.Is(p.err, fs.ErrNotExist) {
			names = append(names, storage.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// group returns a blank result for each storage, and the disks to probe it with, writable ones first.
func group(disks []Disk, places []Location) (results []Result, samples [][]Disk) {
	index := map[Storage]int{}
	for _, write := range []bool{true, false} {
		for i, place := range places {
			if disks[i].Write != write {
				continue
			}
			n, known := index[place.Storage]
			if !known {
				n, index[place.Storage] = len(results), len(results)
				results, samples = append(results, Result{Storage: place.Storage}), append(samples, nil)
			}
			results[n].Disks = append(results[n].Disks, i)
			if len(samples[n]) < maxSamples {
				samples[n] = append(samples[n], Disk{Path: place.Path, Write: write})
			}
		}
	}
	return results, samples
}

// start returns a running probe for each storage.
func (w *Watcher) start(results []Result, samples [][]Disk) (probes []*probe, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.ctx.Err(); err != nil {
		return nil, err
	}
	for storage, p := range w.probes {
		if !p.ended.IsZero() && time.Since(p.ended) > forgetAfter {
			delete(w.probes, storage)
		}
	}
	for i, r := range results {
		if last := w.probes[r.Storage]; last == nil || !last.ended.IsZero() {
			p := &probe{done: make(chan struct{})}
			if last != nil {
				p.err, p.took, p.slow = last.err, last.took, last.slow
				p.shortage = last.shortage
			}
			w.probes[r.Storage] = p
			w.running.Go(func() { w.run(p, r.Storage, samples[i]) })
		}
		probes = append(probes, w.probes[r.Storage])
	}
	return probes, nil
}

func (w *Watcher) run(p *probe, storage Storage, samples []Disk) {
	defer close(p.done)
	slots := w.mounts
	if storage.Mount == "" {
		slots = w.devices
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-w.ctx.Done():
		return
	}
	w.mu.Lock()
	p.begun = time.Now()
	w.mu.Unlock()
	var space Space
	var err error
	for _, disk := range samples {
		space, err = w.host.Probe(w.ctx, disk)
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p.err, p.ended, p.took = err, time.Now(), time.Since(p.begun)
	if err == nil {
		p.shortage = p.shortage.after(space, p.ended)
	}
	if p.slow++; p.took < min(w.timeout(), StartTimeout) {
		p.slow = 0
	}
}

// state evaluates a probe. Storage that never answers within one call has its previous result.
func (p *probe) state(now time.Time) State {
	running := p.ended.IsZero()
	switch {
	case p.begun.IsZero():
		return Pending
	case p.took >= 2*hungAfter, running && now.Sub(p.begun) >= hungAfter+min(p.took, hungAfter):
		return Hung
	case p.err == nil && p.slow >= slowProbes:
		return Slow
	case running && p.err == nil && p.took < answerWithin/2:
		return Pending
	case p.err == nil:
		return OK
	case errors.Is(p.err, fs.ErrNotExist):
		return Missing
	case errors.Is(p.err, syscall.EROFS):
		return ReadOnly
	}
	return Failing
}
