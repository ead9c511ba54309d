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

// Outcome is the result of an attempt to start a VM.
type Outcome int

// The outcomes of a start.
const (
	Unclear Outcome = iota // the VM may still start: a deadline passed, or the connection broke
	Started                // the VM runs
	Failed                 // the VM did not start, and neither this call nor an earlier one will start it
	Locked                 // like Failed, because its disks are locked
	Full                   // like Failed, because the host lacks memory; the VM is not at fault
)

// Hypervisor is the host's VM manager, such as libvirt.
type Hypervisor interface {
	// Inventory lists all VMs and VM processes on the host. It must not report a VM as absent while a
	// start of it may be in progress.
	Inventory(ctx context.Context) (haven.Inventory, error)
	// Start defines the VM from xml if necessary, and starts it. Every outcome but Started comes with an
	// error. Failed with haven.ErrUnavailable means that this request was never sent; an earlier one may
	// still take effect.
	Start(ctx context.Context, id haven.VMID, xml []byte) (Outcome, error)
	// Disks lists the files and devices that a definition needs to read.
	Disks(xml []byte) ([]string, error)
}

// Prober tests that a VM's disk is readable. It must return when its context ends, even if the storage hangs.
type Prober interface {
	ReadProbe(ctx context.Context, path string) error
}

// Master is the executor's connection to the cluster's leader.
type Master interface {
	// Confirm asks whether an order is still valid. The master first verifies that it is still the leader.
	// ErrVoid means that the order is invalid; after any other error that is unknown.
	Confirm(ctx context.Context, order haven.Order, boot haven.BootID, state haven.StateID) error
}

// ErrVoid is returned by a Master for an order that is no longer valid.
var ErrVoid = errors.New("order is no longer valid")

// ExecutorConfig holds the settings and dependencies of an [Executor].
type ExecutorConfig struct {
	Host  haven.HostID
	Boot  haven.BootID
	State haven.StateID
	// Lease is the longest time, measured by Boottime, between asking the master for confirmation and
	// starting the VM. It is one Raft lease.
	Lease time.Duration
	// Boottime is a clock that counts while the machine is suspended.
	Boottime func() time.Duration
	// ProbeTimeout bounds one disk probe or one inventory. ConfirmTimeout bounds all attempts to confirm
	// an order. StartTimeout bounds one start, including the checks of its outcome.
	ProbeTimeout, ConfirmTimeout, StartTimeout time.Duration
	// Parallel limits the number of concurrent starts.
	Parallel int
	// Limits, if set, is called before each start. Its results can lower Lease and Parallel, but not raise them.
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
	cfg     ExecutorConfig
	slots   chan struct{}
	wakeups chan struct{}

	// journalLock is held while the journal is written, which may hang on the disk. Readers take only mu,
	// which is never held for long.
	journalLock chan struct{}

	mu         sync.Mutex
	journal    JournalState // changed only while both locks are held
	starts     map[haven.OrderID]Starter
	inProgress map[haven.OrderID]bool
	changed    chan struct{}
}

// journalWait is how long a writer of the journal waits for the lock.
const journalWait = 5 * time.Second

// NewExecutor loads the journal. It marks unfinished orders from earlier boots as failed, because any
// VM that they started ended with that boot.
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
		slots: make(chan struct{}, max(1, cfg.Parallel)), wakeups: make(chan struct{}, 1), journalLock: make(chan struct{}, 1),
		starts: map[haven.OrderID]Starter{}, inProgress: map[haven.OrderID]bool{}, changed: make(chan struct{}),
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

// See writes a master's term to disk. It returns haven.ErrStaleTerm if a newer term has been seen.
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

// lock takes the journal's write lock, waiting at most journalWait.
func (e *Executor) lock() error {
	late := time.NewTimer(journalWait)
	defer late.Stop()
	select {
	case e.journalLock <- struct{}{}:
		return nil
	case <-late.C:
		return fmt.Errorf("a write to the order journal has been blocked for %s: %w", journalWait, haven.ErrUnavailable)
	}
}

func (e *Executor) unlock() { <-e.journalLock }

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

// Accept accepts a new order, or returns the status of a known one. The status is on disk before it is
// returned. After an error it may not be, and the master sends the order again.
func (e *Executor) Accept(o haven.Order, xml []byte) (haven.OrderReport, error) {
	return e.AcceptWith(o, xml, e.PlainStarter(o, xml))
}

// AcceptWith is Accept for an order that the given Starter prepares and starts.
func (e *Executor) AcceptWith(o haven.Order, xml []byte, s Starter) (haven.OrderReport, error) {
	if o.Target != e.cfg.Host || o.TargetBoot != e.cfg.Boot || o.TargetState != e.cfg.State {
		// Return an error, not a refusal: only the agent state that the order names may report on it.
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
			e.enqueue(o.ID, xml, s)
		}
		return e.report(old), nil
	}
	if e.journal.hasForgotten(o) {
		return haven.OrderReport{}, fmt.Errorf("order %s has ended: %w", o.ID, haven.ErrStaleTerm)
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
		e.enqueue(o.ID, xml, s)
	}
	return e.report(rec), nil
}

// supersede checks that an order may replace an older one for the same VM. The ledger issues a new
// order only once it knows the old one's outcome, which it may learn before this agent does. tried
// reports whether the hypervisor may have been called for the old order with an unknown result. The
// new order then counts as tried too.
func (e *Executor) supersede(old OrderRecord, o haven.Order) (tried bool, err error) {
	if !isNewer(o, old.Order.Term.Generation, old.Order.Epoch) {
		return false, fmt.Errorf("order %s is older than order %s: %w", o.ID, old.Order.ID, haven.ErrStaleTerm)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.inProgress[old.Order.ID] {
		return false, fmt.Errorf("order %s is in progress: %w", old.Order.ID, haven.ErrUnavailable)
	}
	delete(e.starts, old.Order.ID)
	return e.startOutcomeUnknown(old), nil
}

// isNewer reports whether an order follows one for the same VM that had the given generation and epoch.
func isNewer(o haven.Order, generation uint64, epoch haven.Epoch) bool {
	return o.Term.Generation > generation || (o.Term.Generation == generation && o.Epoch > epoch)
}

// enqueue passes an order's Starter to Run. It does nothing if the order came without a definition.
func (e *Executor) enqueue(id haven.OrderID, xml []byte, s Starter) {
	if len(xml) == 0 {
		return
	}
	e.mu.Lock()
	e.starts[id] = s
	e.mu.Unlock()
	e.wakeRun()
}

func (e *Executor) report(r OrderRecord) haven.OrderReport {
	return haven.OrderReport{
		Boot: e.cfg.Boot, State: e.cfg.State, Order: r.Order.ID, VM: r.Order.VM, Epoch: r.Order.Epoch,
		Status: r.Status, Detail: r.Detail, Locked: r.Locked, Adapted: r.Adapted, Superseded: r.Superseded,
	}
}

// Reports returns the status of this boot's orders, and a channel that is closed at the next change.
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

// Starting lists the VMs that may start at any moment, possibly unknown to the ledger of the given
// generation. These are the orders in progress, and the orders of an earlier generation whose start
// has no known result. The hypervisor may still complete such a start, even after the agent has
// restarted.
func (e *Executor) Starting(generation uint64) []haven.VMID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []haven.VMID
	for _, r := range e.journal.VMs {
		if e.inProgress[r.Order.ID] || (e.startOutcomeUnknown(r) && r.Order.Term.Generation < generation) {
			all = append(all, r.Order.VM)
		}
	}
	slices.Sort(all)
	return all
}

// startOutcomeUnknown reports whether the hypervisor may have been called for an order of this boot, with an
// unknown result.
func (e *Executor) startOutcomeUnknown(r OrderRecord) bool {
	return r.Tried && !r.Status.Final() && r.Order.TargetBoot == e.cfg.Boot
}

// Found marks orders with an unknown result as started if the inventory shows that their VM is up. The
// master may have noticed that first, and then does not send the order again.
func (e *Executor) Found(inv haven.Inventory) {
	e.mu.Lock()
	var found []OrderRecord
	for _, info := range inv.VMs {
		if r := e.journal.VMs[info.ID]; wasStarted(info) && e.startOutcomeUnknown(r) && !e.inProgress[r.Order.ID] {
			found = append(found, r)
		}
	}
	e.mu.Unlock()
	for _, r := range found {
		e.saveFound(r)
	}
}

// wasStarted reports whether a VM's start has completed: it runs, or is paused for a reason that can
// only arise after it has run.
func wasStarted(info haven.VMInfo) bool {
	switch info.Reason {
	case "", "starting-up":
		return info.State == haven.VMRunning
	}
	return info.State == haven.VMRunning || (info.State == haven.VMPaused && info.StateClass() != haven.ClassMoving)
}

func (e *Executor) wakeRun() {
	select {
	case e.wakeups <- struct{}{}:
	default:
	}
}
