package vmrestart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Run carries out accepted orders until the context ends. It then waits for the starts in progress,
// each of which has a timeout.
func (e *Executor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		for _, w := range e.claimDueOrders() {
			if !e.takeSlot(ctx) {
				return
			}
			wg.Go(func() {
				defer func() { <-e.slots; e.endAttempt(w.rec.Order.ID); e.wakeRun() }()
				e.perform(ctx, w)
			})
		}
		select {
		case <-e.wakeups:
		case <-ctx.Done():
			return
		}
	}
}

// takeSlot waits until another start may begin, and reports false if ctx ends first.
func (e *Executor) takeSlot(ctx context.Context) bool {
	for waited := false; ; waited = true {
		if _, parallel := e.limits(); len(e.slots) < parallel {
			e.slots <- struct{}{} // Only Run adds to it.
			if waited {
				e.wakeRun() // The wait may have used up the signal of a new order.
			}
			return true
		}
		select {
		case <-e.wakeups:
		case <-ctx.Done():
			return false
		}
	}
}

type dueOrder struct {
	rec     OrderRecord
	starter Starter
}

// claimDueOrders returns the orders that are unfinished, not in progress, and have a definition. After a crash,
// the definition is missing until the master sends the order again.
func (e *Executor) claimDueOrders() []dueOrder {
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []dueOrder
	for _, r := range e.journal.VMs {
		starter := e.starts[r.Order.ID]
		if r.Status.Final() || starter == nil || e.inProgress[r.Order.ID] || r.Order.TargetBoot != e.cfg.Boot || r.Order.TargetState != e.cfg.State {
			continue
		}
		e.inProgress[r.Order.ID] = true
		all = append(all, dueOrder{r, starter})
	}
	slices.SortFunc(all, func(a, b dueOrder) int { return cmp.Compare(a.rec.Order.VM, b.rec.Order.VM) })
	return all
}

func (e *Executor) endAttempt(id haven.OrderID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.inProgress, id)
	// The order now waits until the master sends it again, which paces the checks on a start with an
	// unknown outcome.
	delete(e.starts, id)
}

// saveStatus writes an order's status to the journal, and reports whether that succeeded. If not, the
// order keeps its old status, and is evaluated again when the master repeats it.
func (e *Executor) saveStatus(r OrderRecord, status haven.OrderStatus, detail string) bool {
	r.Status, r.Detail = status, detail
	err := e.lock()
	if err == nil {
		defer e.unlock()
		switch was := e.journal.VMs[r.Order.VM]; {
		case was == r:
			return true
		case was.Order != r.Order:
			return false
		}
		next := e.journal.clone()
		next.VMs[r.Order.VM] = r
		err = e.save(next)
	}
	if err != nil {
		e.cfg.Log.Error("order journal cannot be written", "order", r.Order.ID, "error", err)
	}
	return err == nil
}

// saveFound records that the VM of an order runs, although no start has reported that.
func (e *Executor) saveFound(r OrderRecord) {
	r.Adapted = r.Notes != ""
	e.saveStatus(r, haven.OrderStarted, cmp.Or(r.Notes, "it runs"))
}

// perform carries out an order as far as is possible now.
func (e *Executor) perform(ctx context.Context, w dueOrder) {
	r := w.rec
	log := e.cfg.Log.With("order", r.Order.ID, "vm", r.Order.Name)
	if e.skipStart(ctx, r) {
		return
	}
	// If an earlier attempt may have called the hypervisor, the order must not be refused, because a
	// refusal guarantees that nothing was started.
	called := r.Tried
	if !called {
		if err := w.starter.Prepare(ctx); err != nil {
			if r.Superseded = errors.Is(err, ErrSuperseded); ctx.Err() == nil {
				e.saveStatus(r, haven.OrderRefused, err.Error())
			}
			return
		}
	}
	if r, ok := e.confirmAndMarkTried(ctx, r, log); ok {
		e.start(ctx, r, w.starter, called, log)
	}
}

// confirmAndMarkTried reports whether the hypervisor may be called right now: the master has just confirmed the
// order, and the journal marks it as tried.
func (e *Executor) confirmAndMarkTried(ctx context.Context, r OrderRecord, log *slog.Logger) (OrderRecord, bool) {
	called := r.Tried
	limit, cancel := context.WithTimeout(ctx, e.cfg.ConfirmTimeout)
	defer cancel()
	for {
		asked, err := e.confirm(limit, r.Order)
		if err != nil {
			// Do not refuse if a start may be in progress. Only the hypervisor knows its outcome.
			if !called && (errors.Is(err, ErrVoid) || ctx.Err() == nil) {
				e.saveStatus(r, haven.OrderRefused, err.Error())
			}
			return r, false
		}
		if !r.Tried {
			r.Tried = true
			if !e.saveStatus(r, haven.OrderAccepted, "starting") {
				return r, false
			}
		}
		age := e.cfg.Boottime() - asked
		if lease, _ := e.limits(); age <= lease {
			return r, true
		}
		log.Warn("confirmation is too old, asking again", "age", age)
	}
}

// skipStart reports whether the start must be skipped, because the host has the VM or its inventory
// cannot rule that out. If the VM runs, it marks the order as started.
func (e *Executor) skipStart(ctx context.Context, r OrderRecord) bool {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.ProbeTimeout)
	defer cancel()
	inv, err := e.cfg.Hypervisor.Inventory(ctx)
	has := haven.Unknown
	if err == nil {
		has = inv.Has(r.Order.VM)
	}
	switch has {
	case haven.No:
		return false
	case haven.Yes:
		info, _ := inv.Find(r.Order.VM)
		if info.State == haven.VMRunning || (r.Tried && wasStarted(info)) {
			e.saveFound(r)
		} else {
			e.saveStatus(r, haven.OrderUnknown, strings.TrimSpace(fmt.Sprintf("it is active, but not running: %s %s", info.State, info.Reason)))
		}
		return true
	case haven.Unknown:
	}
	why := inv.Why
	if err != nil {
		why = err.Error()
	}
	switch {
	case ctx.Err() != nil && errors.Is(ctx.Err(), context.Canceled):
	case !r.Tried:
		e.saveStatus(r, haven.OrderRefused, "cannot find out from libvirt whether it is already running: "+why)
	default:
		e.saveStatus(r, haven.OrderUnknown, "cannot find out from libvirt whether the start succeeded: "+why)
	}
	return true
}

// confirm asks the master until it answers or ctx ends. It returns the Boottime at which the answered
// request was sent.
func (e *Executor) confirm(ctx context.Context, o haven.Order) (time.Duration, error) {
	var err error
	for {
		if ctx.Err() != nil {
			return 0, fmt.Errorf("confirm order: %w", cmp.Or(err, ctx.Err()))
		}
		asked := e.cfg.Boottime()
		err = e.cfg.Master.Confirm(ctx, o, e.cfg.Boot, e.cfg.State)
		if err == nil || errors.Is(err, ErrVoid) {
			return asked, err
		}
		sleep.For(ctx, 100*time.Millisecond)
	}
}

// start calls the hypervisor and records the outcome. earlier is set if it may have been called for
// this VM before.
func (e *Executor) start(ctx context.Context, r OrderRecord, s Starter, earlier bool, log *slog.Logger) {
	log.Info("starting VM", "epoch", r.Order.Epoch, "term", r.Order.Term.String())
	// Finish the start even if the agent is stopping, so that its outcome is known. The call has its own timeout.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.cfg.StartTimeout)
	defer cancel()
	outcome, notes, err := s.Start(ctx)
	switch outcome {
	case Started:
		if r.Adapted = len(notes) > 0; r.Adapted {
			log.Warn("VM was started with changes", "changes", notes)
		}
		e.saveStatus(r, haven.OrderStarted, strings.Join(notes, "; "))
		return
	case Failed, Locked, Full:
		inv, ierr := e.cfg.Hypervisor.Inventory(ctx)
		unasked := earlier && errors.Is(err, haven.ErrUnavailable)
		if ierr == nil && inv.Has(r.Order.VM) == haven.No && !unasked {
			r.Locked = outcome == Locked
			status := haven.OrderFailed
			if outcome == Full {
				status = haven.OrderRefused
			}
			e.saveStatus(r, status, fmt.Sprint(err))
			return
		}
		e.saveStatus(r, haven.OrderUnknown, fmt.Sprintf("start failed (%v), and the VM is not confirmed stopped", err))
	case Unclear:
		r.Notes = cmp.Or(strings.Join(notes, "; "), r.Notes) // A repeated call may only find that the first has not ended.
		e.saveStatus(r, haven.OrderUnknown, fmt.Sprintf("no response to the start: %v", err))
	}
	log.Warn("outcome of start is not known yet", "error", err)
}
