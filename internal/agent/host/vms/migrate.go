package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// Migrator live-migrates VMs between this host's libvirt and that of other hosts.
type Migrator interface {
	// Migrate live-migrates a VM, and blocks until the migration ends. On success the VM is gone from
	// this host, and was handed over paused. The migration is aborted when ctx ends.
	Migrate(ctx context.Context, job transfer.Job) error
	// Receive connects to this host's libvirt for an incoming migration.
	Receive(ctx context.Context) (net.Conn, error)
	// ReceiveMemory lets an incoming QEMU create the named socket, until release is called. dial
	// connects to that socket.
	ReceiveMemory(ctx context.Context, socket string) (dial transfer.Dial, release func(), err error)
	// Resume resumes a paused VM. Discard destroys a VM that is not running.
	Resume(ctx context.Context, id haven.VMID) error
	Discard(ctx context.Context, id haven.VMID) error
}

// Limits of migrations on one host.
const (
	maxQueuedMigrations = 16 // migrations that wait to begin
	// FinishTimeout bounds resuming or discarding a VM on the target.
	FinishTimeout = 10 * time.Second
	// keepResults is how long the result of a migration is remembered.
	keepResults = time.Hour
	// cleanUpWait bounds how long a status request waits for libvirt's clean-up. It is well below the
	// master's timeout for that request.
	cleanUpWait = time.Second
)

// outgoing tracks the migrations of which this host is the source.
type outgoing struct {
	queue chan *migration

	mu  sync.Mutex
	all map[haven.VMID]*migration
	// shuttingDown is until when each guest may still be acting on a shutdown request.
	shuttingDown map[haven.VMID]time.Time
}

// migration is one outgoing migration.
type migration struct {
	request peer.MigrateRequest
	Report  haven.MigrationReport
	EndedAt time.Time
	Cancel  context.CancelCauseFunc
	// cleanedUp is nil until the target is asked to resume the VM. It is closed when Report is final.
	cleanedUp chan struct{}
}

// newOutgoing returns an empty tracker.
func newOutgoing() *outgoing {
	return &outgoing{
		queue: make(chan *migration, maxQueuedMigrations), all: map[haven.VMID]*migration{}, shuttingDown: map[haven.VMID]time.Time{},
	}
}

// Find returns the status of a migration that was requested before, and cancels it if q says so.
// While an earlier migration of the VM is in progress, it reports that q has to wait.
func (m *outgoing) Find(q peer.MigrateRequest) (haven.MigrationReport, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.all[q.VM]
	switch {
	case l == nil:
		return haven.MigrationReport{}, false
	case l.request.N == q.N && l.request.Epoch == q.Epoch && l.request.Boot == q.Boot:
		if q.Cancel != "" && l.EndedAt.IsZero() {
			l.Cancel(errors.New(q.Cancel))
		}
		return l.Report, true
	case l.EndedAt.IsZero():
		return haven.MigrationReport{VM: q.VM, N: q.N, State: haven.MigrationWaits, Detail: "an earlier migration of it is not over"}, true
	}
	return haven.MigrationReport{}, false
}

// awaitCleanUp waits briefly for the end of a migration whose VM is already being resumed on the
// target. The master then learns of the end at once, instead of with its next request.
func (m *outgoing) awaitCleanUp(ctx context.Context, vm haven.VMID) {
	var cleanedUp <-chan struct{}
	m.mu.Lock()
	if l := m.all[vm]; l != nil {
		cleanedUp = l.cleanedUp
	}
	m.mu.Unlock()
	if cleanedUp == nil {
		return
	}
	select {
	case <-cleanedUp:
	case <-time.After(cleanUpWait):
	case <-ctx.Done():
	}
}

// handOver records that the target has the whole VM. A user's pause is reported without delay,
// because the master resumes the VM if this agent stops before it has reported that.
func (m *outgoing) handOver(l *migration, resume bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l.Report.Paused = !resume
	if resume {
		l.cleanedUp = make(chan struct{})
	}
}

// end records the result of a migration.
func (m *outgoing) end(l *migration, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l.EndedAt, l.Report.State, l.Report.Arrived = time.Now(), haven.MigrationOver, err == nil
	if err != nil {
		l.Report.Detail = err.Error()
	}
	if l.cleanedUp != nil {
		close(l.cleanedUp)
	}
}

// Add queues a migration. It returns false if the queue is full.
func (m *outgoing) Add(l *migration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, old := range m.all {
		if !old.EndedAt.IsZero() && time.Since(old.EndedAt) > keepResults {
			delete(m.all, id)
		}
	}
	select {
	case m.queue <- l:
		m.all[l.request.VM] = l
		return true
	default:
		return false
	}
}

func (m *outgoing) change(l *migration, change func(*migration)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(l)
}

// RunSource runs outgoing migrations until ctx ends, each in its own goroutine.
func (mg *Migrations) RunSource(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case l := <-mg.outgoing.queue:
			mg.d.Tasks.Go(func() { mg.migrate(ctx, l) })
		}
	}
}

// checkRequest returns an error unless a request comes from the master that this agent knows, if
// any, and is for the current boot and a current term.
func (mg *Migrations) checkRequest(from haven.HostID, boot haven.BootID, term haven.Term) error {
	switch master, known := mg.d.Consensus.Master(); {
	case mg.d.Hypervisor == nil:
		return api.Refused("this host cannot migrate VMs")
	case boot != mg.d.Boot:
		return api.Refused("this is boot %s, not %s", mg.d.Boot, boot)
	case known && master != from:
		return fmt.Errorf("request of %s: the master is %s: %w", from, master, haven.ErrNotMaster)
	}
	return mg.d.Executor.See(term)
}

// ServeMigrate begins a migration for the master, or returns its status.
func (mg *Migrations) ServeMigrate(ctx context.Context, from haven.HostID, q peer.MigrateRequest) (haven.MigrationReport, error) {
	if err := mg.checkRequest(from, q.Boot, q.Term); err != nil {
		return haven.MigrationReport{}, err
	}
	mg.outgoing.awaitCleanUp(ctx, q.VM)
	if r, known := mg.outgoing.Find(q); known {
		return r, nil
	}
	report := haven.MigrationReport{VM: q.VM, N: q.N, State: haven.MigrationOver, Detail: q.Cancel}
	inv, _, _, _ := mg.d.Inventory.Get()
	info, _ := inv.Find(q.VM)
	switch {
	case q.Cancel != "":
		return report, nil
	case info.State == haven.VMMigrating || !inv.Complete:
		// An earlier run of this agent or an operator began it.
		report.State, report.Detail = haven.MigrationWaits, "it is in a migration that this agent did not begin"
		return report, nil
	case info.Manager != "":
		report.Detail = "it belongs to " + info.Manager.Title()
		return report, nil
	case info.State != haven.VMRunning:
		report.Detail = fmt.Sprintf("it does not run here: %s", info.State)
		return report, nil
	}
	report.State, report.Detail = haven.MigrationWaits, "it is about to begin"
	l := &migration{request: q, Report: report, Cancel: func(error) {}}
	if !mg.outgoing.Add(l) {
		report.Detail = "too many others wait to begin"
	}
	return report, nil
}

// ErrMigrationInvalid means that the master no longer wants a migration.
var ErrMigrationInvalid = errors.New("the master reports that the migration is no longer valid")

// migrate runs one outgoing migration.
func (mg *Migrations) migrate(ctx context.Context, l *migration) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ctx, timeout := context.WithTimeoutCause(ctx, mg.d.Config.Current().Migration.Timeout,
		fmt.Errorf("it took longer than migration.timeout, %s", mg.d.Config.Current().Migration.Timeout))
	defer timeout()
	mg.outgoing.change(l, func(l *migration) { l.Cancel = cancel })
	q := l.request
	log := mg.d.Log.With("vm", q.VM, "name", mg.d.Inventory.Name(q.VM), "to", q.To, "migration", q.N)
	err := mg.awaitJob(ctx, l)
	var nvram string
	if err == nil {
		nvram, err = mg.prepareTarget(ctx, q)
	}
	if err == nil {
		err = mg.withHistory(ctx, q, log, func() error { return mg.transfer(ctx, l, nvram, log) })
	}
	if err != nil && ctx.Err() != nil {
		err = errors.Join(context.Cause(ctx), err)
	}
	mg.d.Inventory.Refresh(context.WithoutCancel(ctx)) // so that the next report is current
	if err == nil || !errors.Is(ctx.Err(), context.Canceled) {
		mg.failures.record(q, mg.infoOf(q.VM).DefinitionSHA, err, time.Now())
	}
	mg.outgoing.end(l, err)
	log.Info("migration ended", "error", err)
}

// transfer has libvirt migrate the VM, and the target resume it. nvram is as in transfer.Job.
func (mg *Migrations) transfer(ctx context.Context, l *migration, nvram string, log *slog.Logger) error {
	q := l.request
	// Confirm at the last moment: the master that asked may have been replaced.
	err := mg.confirm(ctx, q.VM, q.N, "")
	if err != nil {
		return err
	}
	log.Info("migration started")
	mg.outgoing.change(l, func(l *migration) { l.Report.State, l.Report.Detail = haven.MigrationRunning, "" })
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	var convergence transfer.Convergence
	var stall transfer.Stall
	err = mg.d.Migrator.Migrate(ctx, transfer.Job{
		VM: q.VM, To: q.To, NVRAM: nvram,
		DialLibvirt: func(ctx context.Context) (net.Conn, error) { return mg.dialTarget(ctx, q, "") },
		DialMemory:  func(ctx context.Context, socket string) (net.Conn, error) { return mg.dialTarget(ctx, q, socket) },
		Report: func(p transfer.Progress) {
			mg.outgoing.change(l, func(l *migration) {
				l.Report.Percent, l.Report.Pass, l.Report.Throttle = p.Percent(), p.Pass, p.Throttle
			})
			if err := convergence.Observe(p, time.Now()); err != nil {
				giveUp(err)
			}
			if err := stall.Observe(p, time.Now()); err != nil {
				giveUp(err)
			}
		},
		HandOver: func(resume bool) {
			mg.outgoing.handOver(l, resume)
			if resume {
				mg.resumeOnTarget(context.WithoutCancel(ctx), q, log)
			} else {
				log.Info("the VM was paused during its migration, and stays paused")
			}
		},
	})
	switch {
	case err == nil:
	case errors.Is(context.Cause(ctx), transfer.ErrNotConverging), errors.Is(context.Cause(ctx), transfer.ErrStalled):
		return context.Cause(ctx)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return cmp.Or(convergence.Err(), err)
	}
	return err
}

// resumeOnTarget asks the target to resume the migrated VM. If the request is lost, the master sees
// the paused VM and sends its own.
func (mg *Migrations) resumeOnTarget(ctx context.Context, q peer.MigrateRequest, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, FinishTimeout)
	defer cancel()
	_, err := mg.d.Peers.FinishMigration.Call(ctx, q.To, peer.FinishMigrationRequest{VM: q.VM, N: q.N})
	if err != nil {
		log.Warn("the VM was migrated, but its new host has not confirmed that it is running", "error", err)
	}
}

// ServeFinishMigration resumes a VM that migrated here, or destroys a leftover copy.
func (mg *Migrations) ServeFinishMigration(ctx context.Context, from haven.HostID, q peer.FinishMigrationRequest) (bool, error) {
	if mg.d.Hypervisor == nil {
		return false, api.Refused("this host cannot migrate VMs")
	}
	ctx, cancel := context.WithTimeout(ctx, FinishTimeout)
	defer cancel()
	defer mg.d.Inventory.Refresh(context.WithoutCancel(ctx))
	if q.Term.IsZero() {
		// A request without a term comes from the source, which may resume only what it sent.
		if q.Discard || !mg.arrivals.cameFrom(q.VM, q.N, from) {
			return false, api.Refused("VM %s did not come from %s by migration %d", q.VM, from, q.N)
		}
		return true, mg.d.Migrator.Resume(ctx, q.VM)
	}
	if err := mg.checkRequest(from, q.Boot, q.Term); err != nil {
		return false, err
	}
	if err := mg.confirm(ctx, q.VM, q.N, ""); err != nil {
		return false, err
	}
	if q.Discard {
		mg.d.Log.Warn("destroying a copy left over from a migration", "vm", q.VM, "name", mg.d.Inventory.Name(q.VM), "migration", q.N)
		return true, mg.d.Migrator.Discard(ctx, q.VM)
	}
	mg.d.Inventory.ExpectArrival(q.VM, q.N, FinishTimeout) // This agent may have restarted since the migration began.
	return true, mg.d.Migrator.Resume(ctx, q.VM)
}

// confirm asks the current master whether a migration from or to this host is still valid. other is
// the host that wants to send the VM here, or empty.
func (mg *Migrations) confirm(ctx context.Context, vm haven.VMID, n int, other haven.HostID) error {
	master, ok := mg.d.Consensus.Master()
	if !ok {
		return haven.ErrNotMaster
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	q := peer.ConfirmMigrationRequest{VM: vm, N: n, Boot: mg.d.Boot, Peer: other}
	ans, err := mg.d.Peers.ConfirmMigration.Call(ctx, master, q)
	if err != nil {
		return fmt.Errorf("confirm the migration with the master: %w", err)
	}
	if err := mg.d.Executor.See(ans.Term); err != nil {
		return err
	}
	if !ans.Valid {
		return fmt.Errorf("%w: %s", ErrMigrationInvalid, ans.Why)
	}
	return nil
}

// MigrationRefusal returns why the ledger has no such migration for the asking host, or "" if it has.
func MigrationRefusal(s *ledger.State, asks haven.HostID, q peer.ConfirmMigrationRequest) string {
	vm := s.VMs[q.VM]
	if vm == nil || vm.OpenMigration() == nil || vm.OpenMigration().N != q.N {
		return "the ledger has no such migration under way"
	}
	mig := vm.OpenMigration()
	switch {
	case !s.IsLiveBoot(asks, q.Boot):
		return "this boot of the host has ended"
	case q.Peer != "" && q.Peer != mig.From:
		// A host may reach another host's libvirt only to migrate its own VMs.
		return fmt.Sprintf("it is from %s, not from %s", mig.From, q.Peer)
	case q.Peer == "" && asks == mig.From && q.Boot == mig.FromBoot && vm.Phase == ledger.PhaseOwned, asks == mig.To && q.Boot == mig.ToBoot:
		return ""
	}
	return fmt.Sprintf("it is from %s to %s", mig.From, mig.To)
}
