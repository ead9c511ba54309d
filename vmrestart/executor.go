package vmrestart

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// Outcome says what became of an attempt to start a VM.
type Outcome int

// The outcomes of a start.
const (
	Unclear Outcome = iota // it may happen yet: a deadline passed, or the connection broke
	Started                // the VM runs
	Failed                 // it did not start and will not, nor will an earlier call start it
	Locked                 // as Failed, because somebody holds a lock on its disks
	Full                   // as Failed, for want of memory: no fault of the VM
)

// Hypervisor is the host's VM manager.
type Hypervisor interface {
	// Inventory lists all VMs on the host, and all VM processes. A VM that a
	// start may still be working on is not told as absent.
	Inventory(ctx context.Context) (haven.Inventory, error)
	// Start defines the VM as given, if it is not, and starts it. The error
	// explains every outcome but Started; with Failed, haven.ErrUnavailable means
	// that this call was not even made, which says nothing of earlier ones.
	Start(ctx context.Context, id haven.VMID, xml []byte) (Outcome, error)
	// Disks lists the files and devices that a definition needs to read.
	Disks(xml []byte) ([]string, error)
}

// Prober reads from a VM's disk. It must come back when its context ends, even
// when the storage hangs.
type Prober interface {
	ReadProbe(ctx context.Context, path string) error
}

// Master is whoever leads the cluster.
type Master interface {
	// Confirm asks the master, which verifies that it still leads, whether the
	// order stands. ErrVoid says that it does not; any other error says nothing.
	Confirm(ctx context.Context, order haven.Order, boot haven.BootID, state haven.StateID) error
}

// ErrVoid is returned by a Master when an order does not stand any more.
var ErrVoid = errors.New("order is no longer valid")

// ExecutorConfig is what an executor needs.
type ExecutorConfig struct {
	Host  haven.HostID
	Boot  haven.BootID
	State haven.StateID
	// Lease is the most that may pass, in time that includes suspension,
	// between asking the master and starting. One Raft lease.
	Lease time.Duration
	// Boottime is a clock that counts while the machine is suspended.
	Boottime func() time.Duration
	// ProbeTimeout bounds the reading of one disk and one inventory,
	// ConfirmTimeout all asking of the master, StartTimeout one call of the VM
	// manager with what is asked of it after that.
	ProbeTimeout, ConfirmTimeout, StartTimeout time.Duration
	// Parallel bounds the starts at one time.
	Parallel int
	// Limits, if set, is asked before each start for a lease and a number of starts. They count
	// where they are less than Lease and Parallel.
	Limits     func() (lease time.Duration, parallel int)
	Hypervisor Hypervisor
	Prober     Prober
	Master     Master
	Journal    Journal
	Log        *slog.Logger
}

// Executor carries out orders on one host. It is idempotent: an order may come
// any number of times, before and after a crash.
type Executor struct {
	cfg   ExecutorConfig
	slots chan struct{}
	kick  chan struct{}

	// writing is held while the journal is written. The disk may hang; who only
	// reads waits for mu, which is never held for long.
	writing chan struct{}

	mu      sync.Mutex
	journal JournalState // changed under both
	starts  map[haven.OrderID]Starter
	working map[haven.OrderID]bool
	changed chan struct{}
}

// journalWait is the most that one writer waits for another.
const journalWait = 5 * time.Second

// NewExecutor reads the journal. Orders of other boots that had no outcome failed:
// whatever they began ended with their boot.
func NewExecutor(cfg ExecutorConfig) (*Executor, error) {
	st, err := cfg.Journal.Load()
	if err != nil {
		return nil, fmt.Errorf("load order journal: %w", err)
	}
	if st.VMs == nil {
		st.VMs = map[haven.VMID]OrderRecord{}
	}
	for id, r := range st.VMs {
		if r.Order.TargetBoot != cfg.Boot && !r.Status.Final() {
			r.Status, r.Detail = haven.OrderFailed, "the host rebooted"
			st.VMs[id] = r
		}
	}
	return &Executor{
		cfg: cfg, journal: st,
		slots: make(chan struct{}, max(1, cfg.Parallel)), kick: make(chan struct{}, 1), writing: make(chan struct{}, 1),
		starts: map[haven.OrderID]Starter{}, working: map[haven.OrderID]bool{}, changed: make(chan struct{}),
	}, nil
}

// limits returns the lease and the number of parallel starts that apply now.
func (e *Executor) limits() (lease time.Duration, parallel int) {
	if e.cfg.Limits == nil {
		return e.cfg.Lease, max(1, e.cfg.Parallel)
	}
	lease, parallel = e.cfg.Limits()
	return min(lease, e.cfg.Lease), max(1, min(parallel, e.cfg.Parallel))
}

// Highest returns the highest term that was seen and written to disk.
func (e *Executor) Highest() haven.Term {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.journal.Highest
}

// See notes a master's term. It returns haven.ErrStaleTerm when a newer one was
// seen, and otherwise has it on disk when it returns.
func (e *Executor) See(term haven.Term) error {
	if term == e.Highest() {
		return nil
	}
	if err := e.lock(); err != nil {
		return err
	}
	defer e.unlock()
	if term.Older(e.journal.Highest) {
		return fmt.Errorf("%w: %s is older than %s", haven.ErrStaleTerm, term, e.journal.Highest)
	}
	next := e.journal.clone()
	next.Highest = term
	return e.save(next)
}

// lock makes the caller the one that writes the journal.
func (e *Executor) lock() error {
	late := time.NewTimer(journalWait)
	defer late.Stop()
	select {
	case e.writing <- struct{}{}:
		return nil
	case <-late.C:
		return fmt.Errorf("a write to the order journal has been blocked for %s: %w", journalWait, haven.ErrUnavailable)
	}
}

func (e *Executor) unlock() { <-e.writing }

// save writes the journal. The caller holds the lock.
func (e *Executor) save(next JournalState) error {
	if err := e.cfg.Journal.Save(next); err != nil {
		return fmt.Errorf("save order journal: %w", err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.journal = next
	close(e.changed)
	e.changed = make(chan struct{})
	return nil
}

// Accept takes an order, or says how one that was taken before stands. The
// answer is on disk before it is given; an error means that nothing is known to
// be on disk, and the master asks again.
func (e *Executor) Accept(o haven.Order, xml []byte) (haven.OrderReport, error) {
	return e.AcceptWith(o, xml, e.PlainStarter(o, xml))
}

// AcceptWith is Accept for an order that the given Starter prepares and starts.
func (e *Executor) AcceptWith(o haven.Order, xml []byte, s Starter) (haven.OrderReport, error) {
	if o.Target != e.cfg.Host || o.TargetBoot != e.cfg.Boot || o.TargetState != e.cfg.State {
		// Not this agent's to refuse: only the state that is named may speak for it.
		return haven.OrderReport{}, fmt.Errorf("order %s is for %s in boot %s with agent state %s, this is %s, %s, %s: %w",
			o.ID, o.Target, o.TargetBoot, o.TargetState, e.cfg.Host, e.cfg.Boot, e.cfg.State, haven.ErrNotFound)
	}
	if sum := sha256.Sum256(xml); len(xml) > 0 && hex.EncodeToString(sum[:]) != o.DefinitionSHA {
		return haven.OrderReport{}, fmt.Errorf("order %s: the definition does not match its checksum", o.ID)
	}
	if err := e.lock(); err != nil {
		return haven.OrderReport{}, fmt.Errorf("accept order %s: %w", o.ID, err)
	}
	defer e.unlock()
	old, known := e.journal.VMs[o.VM]
	if known && old.Order == o {
		if !old.Status.Final() {
			e.hand(o.ID, xml, s)
		}
		return e.report(old), nil
	}
	rec := OrderRecord{Order: o, Status: haven.OrderAccepted}
	if known {
		var err error
		if rec.Tried, err = e.supersede(old, o); err != nil {
			return haven.OrderReport{}, err
		}
	}
	if o.Term.Older(e.journal.Highest) {
		if rec.Tried {
			return haven.OrderReport{}, fmt.Errorf("order %s: %w: %s is older than %s", o.ID, haven.ErrStaleTerm, o.Term, e.journal.Highest)
		}
		rec.Status, rec.Detail = haven.OrderRefused, fmt.Sprintf("term %s is stale: it is older than %s", o.Term, e.journal.Highest)
	}
	next := e.journal.clone()
	if next.Highest.Older(o.Term) {
		next.Highest = o.Term
	}
	next.VMs[o.VM] = rec
	delete(next.Released, o.VM)
	if err := e.save(next); err != nil {
		return haven.OrderReport{}, err
	}
	if rec.Status == haven.OrderAccepted {
		e.hand(o.ID, xml, s)
	}
	return e.report(rec), nil
}

// supersede lets an order take the place of an older one for the same VM. The
// ledger gives a new one only when it knows what became of the old one, even if
// this agent does not: it may have been found running before the report came.
// It returns whether the VM manager may have been called for the old one, with
// an outcome that this agent does not know; the new one is then as if tried.
func (e *Executor) supersede(old OrderRecord, o haven.Order) (tried bool, err error) {
	if old.Order.Term.Generation == o.Term.Generation && o.Epoch <= old.Order.Epoch || o.Term.Generation < old.Order.Term.Generation {
		return false, fmt.Errorf("order %s is older than order %s: %w", o.ID, old.Order.ID, haven.ErrStaleTerm)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.working[old.Order.ID] {
		return false, fmt.Errorf("order %s is in progress: %w", old.Order.ID, haven.ErrUnavailable)
	}
	delete(e.starts, old.Order.ID)
	return e.unanswered(old), nil
}

// hand gives Run the definition that it needs to work on an order.
func (e *Executor) hand(id haven.OrderID, xml []byte, s Starter) {
	if len(xml) == 0 {
		return
	}
	e.mu.Lock()
	e.starts[id] = s
	e.mu.Unlock()
	e.poke()
}

func (e *Executor) report(r OrderRecord) haven.OrderReport {
	return haven.OrderReport{
		Boot: e.cfg.Boot, State: e.cfg.State, Order: r.Order.ID, VM: r.Order.VM, Epoch: r.Order.Epoch,
		Status: r.Status, Detail: r.Detail, Locked: r.Locked, Adapted: r.Adapted, Superseded: r.Superseded,
	}
}

// Reports returns how the orders of this boot stand, and a channel that is
// closed at the next change.
func (e *Executor) Reports() ([]haven.OrderReport, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []haven.OrderReport
	for _, r := range e.journal.VMs {
		if r.Order.TargetBoot == e.cfg.Boot && r.Order.TargetState == e.cfg.State {
			all = append(all, e.report(r))
		}
	}
	slices.SortFunc(all, func(a, b haven.OrderReport) int { return cmp.Compare(a.VM, b.VM) })
	return all, e.changed
}

// Starting lists the VMs whose start may take effect at any time, though the ledger of the
// given generation may know nothing of it: those whose orders are being worked on, and
// those ordered by an earlier generation whose start was never answered. The VM manager
// may carry that out yet, also after this agent was started anew.
func (e *Executor) Starting(generation uint64) []haven.VMID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []haven.VMID
	for _, r := range e.journal.VMs {
		if e.working[r.Order.ID] || e.unanswered(r) && r.Order.Term.Generation < generation {
			all = append(all, r.Order.VM)
		}
	}
	slices.Sort(all)
	return all
}

// unanswered says whether the VM manager may have been called for an order, and nobody
// knows what became of that.
func (e *Executor) unanswered(r OrderRecord) bool {
	return r.Tried && !r.Status.Final() && r.Order.TargetBoot == e.cfg.Boot
}

// Found settles orders whose start was never answered and whose VM is up now: the master
// may have seen that first, and asks no more.
func (e *Executor) Found(inv haven.Inventory) {
	e.mu.Lock()
	var found []OrderRecord
	for _, info := range inv.VMs {
		if r := e.journal.VMs[info.ID]; wasStarted(info) && e.unanswered(r) && !e.working[r.Order.ID] {
			found = append(found, r)
		}
	}
	e.mu.Unlock()
	for _, r := range found {
		e.settle(r, haven.OrderStarted, "it runs")
	}
}

// wasStarted says whether a VM whose start was asked for has come up: it runs, or was paused
// since, for a reason that only one that ran has.
func wasStarted(info haven.VMInfo) bool {
	switch info.Reason {
	case "", "starting-up":
		return info.State == haven.VMRunning
	}
	return info.State == haven.VMRunning || info.State == haven.VMPaused && info.Standing() != haven.StandingMoving
}

func (e *Executor) poke() {
	select {
	case e.kick <- struct{}{}:
	default:
	}
}
