package vms

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
)

// Guests tells what answers in the VMs of this host, and what they do. All methods end
// with their context, whatever the guest does.
type Guests interface {
	// AskAgent asks a VM's guest agent, and returns nil when it answers.
	AskAgent(ctx context.Context, id haven.VMID) error
	// TryPort connects to a TCP port of a VM, and returns nil when that is taken.
	TryPort(ctx context.Context, id haven.VMID, port int) error
	// Heartbeat says whether a VM's guest agent answers: No is one that is there and
	// does not. One that is not there is Unknown, as is all that cannot be told.
	Heartbeat(ctx context.Context, id haven.VMID) (haven.Tri, error)
	// Activity counts what the guest has asked of its disks and sent to its networks.
	// It grows or not; the number itself means nothing.
	Activity(ctx context.Context, id haven.VMID) (uint64, error)
}

// Bounds of finding out whether VMs are ready.
const (
	readyTry     = 3 * time.Second // one question to a guest
	readyEvery   = time.Second     // from one to the next
	ReadyAtOnce  = 4               // questions under way
	maxReadyAsks = 1024            // conditions that are watched
)

// Conditions are what the master wants to hear of VMs on this host, because others
// wait for it.
type Conditions struct {
	mu     sync.Mutex
	all    map[peer.ReadyWish]*condition
	tries  int           // under way
	wanted chan struct{} // holds a token when there may be something to try
}

type condition struct {
	met   time.Time // since when; zero: it is not met, or not known to be
	tried time.Time
	busy  bool
}

func NewConditions() *Conditions {
	return &Conditions{all: map[peer.ReadyWish]*condition{}, wanted: make(chan struct{}, 1)}
}

// Want replaces what is wanted, and keeps what is known of it.
func (c *Conditions) Want(list []peer.ReadyWish) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.all, func(w peer.ReadyWish, _ *condition) bool { return !slices.Contains(list, w) })
	for _, w := range list[:min(len(list), maxReadyAsks)] {
		if c.all[w] == nil {
			c.all[w] = &condition{}
		}
	}
	c.rouse()
}

// rouse has the loop turn once more if anything is wanted. The caller holds the lock.
func (c *Conditions) rouse() {
	if len(c.all) == 0 {
		return
	}
	select {
	case c.wanted <- struct{}{}:
	default:
	}
}

// due takes the conditions to be tried now, those first that were tried longest ago.
// Of one VM one is tried at a time.
func (c *Conditions) due(now time.Time, running func(haven.VMID) time.Time) (due []peer.ReadyWish) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rouse()
	busy := map[haven.VMID]bool{}
	for w, is := range c.all {
		busy[w.VM] = busy[w.VM] || is.busy
	}
	order := slices.SortedFunc(maps.Keys(c.all), func(a, b peer.ReadyWish) int { return c.all[a].tried.Compare(c.all[b].tried) })
	for _, w := range order {
		is := c.all[w]
		if c.tries >= ReadyAtOnce {
			break
		}
		if w.Ready == haven.ReadyRunning || busy[w.VM] || now.Sub(is.tried) < readyEvery || running(w.VM).IsZero() {
			continue
		}
		is.busy, is.tried, busy[w.VM] = true, now, true
		c.tries++
		due = append(due, w)
	}
	return due
}

// end takes in how a try ended, and says whether that is news.
func (c *Conditions) end(w peer.ReadyWish, met bool, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tries--
	is := c.all[w]
	if is == nil { // Nobody wants to know any more.
		return false
	}
	is.busy = false
	was := !is.met.IsZero()
	switch {
	case !met:
		is.met = time.Time{}
	case !was:
		is.met = now
	}
	return met != was
}

// Report lists the conditions that are met. What a VM met before it was started anew
// is lost.
func (c *Conditions) Report(now time.Time, running func(haven.VMID) time.Time) []peer.VMReady {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []peer.VMReady
	for w, is := range c.all {
		since, met := running(w.VM), is.met
		if w.Ready == haven.ReadyRunning {
			met = since
		}
		if !since.IsZero() && !met.IsZero() && !met.Before(since) {
			all = append(all, peer.VMReady{VM: w.VM, Ready: w.Ready, For: client.MillisOf(now.Sub(met))})
		}
	}
	slices.SortFunc(all, evidence.CompareConditions)
	return all
}

// RunConditions tries the conditions that others wait for. A guest that hangs holds up
// nobody but itself (P8).
func (hl *Health) RunConditions(ctx context.Context) {
	tick := time.NewTicker(readyEvery / 4)
	defer tick.Stop()
	for {
		select { // As a rule nobody waits for anything, and then this does not wake.
		case <-ctx.Done():
			return
		case <-hl.Conditions.wanted:
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, w := range hl.Conditions.due(time.Now(), hl.d.Inventory.RunningSince) {
			hl.d.Tasks.Go(func() {
				err := hl.tryCondition(ctx, w)
				if hl.Conditions.end(w, err == nil, time.Now()) {
					hl.d.Log.Info("a VM that others wait for changed", "vm", w.VM, "condition", w.Ready, "met", err == nil, "error", err)
					hl.d.ReportSoon()
				}
			})
		}
	}
}

func (hl *Health) tryCondition(ctx context.Context, w peer.ReadyWish) error {
	ctx, cancel := context.WithTimeout(ctx, readyTry)
	defer cancel()
	kind, port, err := w.Ready.Parse()
	switch {
	case err != nil:
		return err
	case kind == haven.ReadyAgent:
		return hl.d.Guests.AskAgent(ctx, w.VM)
	case kind == haven.ReadyTCP:
		return hl.d.Guests.TryPort(ctx, w.VM, port)
	}
	return errors.New("nobody can find that out")
}
