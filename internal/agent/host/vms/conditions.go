package vms

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// Guests probes the guests of this host's VMs. All methods return when their context ends, whatever
// the guest does.
type Guests interface {
	// AskAgent pings a VM's guest agent, and returns nil if it responds.
	AskAgent(ctx context.Context, id haven.VMID) error
	// TryPort connects to a TCP port of a VM, and returns nil if the connection is accepted.
	TryPort(ctx context.Context, id haven.VMID, port int) error
	// RehearsePort is TryPort with only the means that the VM's next host would have too. It returns the subnet
	// in which that host needs an address, if there is one.
	RehearsePort(ctx context.Context, id haven.VMID, port int) (netip.Prefix, error)
	// Heartbeat reports whether a VM's guest agent responds. No means that it is connected but
	// silent. A missing agent, or any doubt, is Unknown.
	Heartbeat(ctx context.Context, id haven.VMID) (haven.Tri, error)
	// Activity returns a counter of the guest's disk requests and network transmissions. Only
	// changes of the value are meaningful.
	Activity(ctx context.Context, id haven.VMID) (uint64, error)
}

// Limits of readiness probes.
const (
	probeTimeout  = 3 * time.Second // for one probe
	probeInterval = time.Second     // between probes of one condition
	maxProbes     = 4               // concurrent probes
	maxConditions = 1024            // conditions that are watched
)

// Conditions tracks the readiness conditions that the master asked this host to probe, because
// other VMs wait for them.
type Conditions struct {
	mu     sync.Mutex
	all    map[peer.ReadinessCheck]*condition
	probes int    // in flight
	wanted wakeup // signals that a probe may be due
}

type condition struct {
	metSince  time.Time // since when it is met; zero if it is not, or unknown
	lastProbe time.Time
	busy      bool
}

// newConditions returns an empty set of conditions.
func newConditions() *Conditions {
	return &Conditions{all: map[peer.ReadinessCheck]*condition{}, wanted: make(wakeup, 1)}
}

// SetWatched replaces the set of conditions, and keeps the results of those that remain.
func (c *Conditions) SetWatched(list []peer.ReadinessCheck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.all, func(w peer.ReadinessCheck, _ *condition) bool { return !slices.Contains(list, w) })
	for _, w := range list[:min(len(list), maxConditions)] {
		if c.all[w] == nil {
			c.all[w] = &condition{}
		}
	}
	c.wanted.wakeIf(len(c.all) > 0)
}

// wakeup schedules another pass of a loop that sleeps while it has no work. Its capacity is 1.
type wakeup chan struct{}

func (w wakeup) wakeIf(hasWork bool) {
	if !hasWork {
		return
	}
	select {
	case w <- struct{}{}:
	default:
	}
}

// due claims the conditions to probe now, least recently probed first. Each VM has at most one
// probe in flight.
func (c *Conditions) due(now time.Time, running func(haven.VMID) time.Time) (due []peer.ReadinessCheck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted.wakeIf(len(c.all) > 0)
	busy := map[haven.VMID]bool{}
	for w, is := range c.all {
		busy[w.VM] = busy[w.VM] || is.busy
	}
	order := slices.SortedFunc(maps.Keys(c.all), func(a, b peer.ReadinessCheck) int { return c.all[a].lastProbe.Compare(c.all[b].lastProbe) })
	for _, w := range order {
		is := c.all[w]
		if c.probes >= maxProbes {
			break
		}
		if w.Ready == haven.ReadyRunning || busy[w.VM] || now.Sub(is.lastProbe) < probeInterval || running(w.VM).IsZero() {
			continue
		}
		is.busy, is.lastProbe, busy[w.VM] = true, now, true
		c.probes++
		due = append(due, w)
	}
	return due
}

// recordProbe records the result of a probe, and reports whether the condition changed.
func (c *Conditions) recordProbe(w peer.ReadinessCheck, met bool, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.probes--
	is := c.all[w]
	if is == nil { // The condition was dropped meanwhile.
		return false
	}
	is.busy = false
	was := !is.metSince.IsZero()
	switch {
	case !met:
		is.metSince = time.Time{}
	case !was:
		is.metSince = now
	}
	return met != was
}

// Report returns the conditions that are met. Results from before a VM's latest start do not count.
func (c *Conditions) Report(now time.Time, running func(haven.VMID) time.Time) []peer.VMReady {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []peer.VMReady
	for w, is := range c.all {
		since, met := running(w.VM), is.metSince
		if w.Ready == haven.ReadyRunning {
			met = since
		}
		if !since.IsZero() && !met.IsZero() && !met.Before(since) {
			all = append(all, peer.VMReady{VM: w.VM, Ready: w.Ready, For: client.MillisOf(now.Sub(met))})
		}
	}
	slices.SortFunc(all, evidence.CompareReadiness)
	return all
}

// RunConditions probes the conditions until ctx ends. A hung guest delays only its own probes (P8).
func (hl *Health) RunConditions(ctx context.Context) {
	tick := time.NewTicker(probeInterval / 4)
	defer tick.Stop()
	for {
		select { // Usually there are no conditions, and the loop sleeps here.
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
				err := hl.testCondition(ctx, w, probeTimeout, hl.d.Guests.TryPort)
				if hl.Conditions.recordProbe(w, err == nil, time.Now()) {
					hl.d.Log.Info("the readiness of a VM that others start after has changed",
						"vm", w.VM, "name", hl.d.Inventory.Name(w.VM), "condition", w.Ready, "met", err == nil, "error", err)
					hl.d.ReportSoon()
				}
			})
		}
	}
}

// portTest connects to a TCP port of a VM.
type portTest func(ctx context.Context, id haven.VMID, port int) error

// testCondition returns nil if a condition is met.
func (hl *Health) testCondition(ctx context.Context, w peer.ReadinessCheck, timeout time.Duration, tryPort portTest) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	kind, port, err := w.Ready.Parse()
	switch {
	case err != nil:
		return err
	case kind == haven.ReadyAgent:
		return hl.d.Guests.AskAgent(ctx, w.VM)
	case kind == haven.ReadyTCP:
		return tryPort(ctx, w.VM, port)
	}
	return errors.New("this condition cannot be checked")
}
