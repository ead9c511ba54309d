package master

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// lifecycleTimeout bounds one request. It leaves time to answer before the API gives up.
	lifecycleTimeout = 13 * time.Second
	// catchUpWithin is how long a request waits for libvirt to answer, and for the ledger to record a stop or an edit.
	catchUpWithin = 6 * time.Second
	catchUpEvery  = 200 * time.Millisecond
)

// VMRequest is an operator's request to start, reboot or shut down a VM, or to move it while it is stopped.
type VMRequest struct {
	VM   haven.VMID
	Name string
	Host haven.HostID // where it is
	Act  client.Act
	// Commit commits commands together with the request's audit entry.
	Commit func(context.Context, ...ledger.Command) error
}

// vmOperation is a VMRequest in progress.
type vmOperation struct {
	VMRequest
	sv   *Server
	term *Term
	verb string
	// record is a copy of the VM's record in the ledger, or nil.
	record *ledger.VM
	// inventory is a fresh list of the VMs on the VM's host, and info is this VM's entry. Both are empty if the
	// host is off.
	inventory haven.Inventory
	info      haven.VMInfo
	// stateUnknown is set if the host answered without the VM's state.
	stateUnknown bool
	// hostBusy is set once the host was seen starting a VM that the request must wait for.
	hostBusy bool
	// overtaken is set if a start of the VM got in the way of the latest attempt, which may then be repeated.
	overtaken bool
	// stranded is set if record is the result of ledger.State.Stranded. wasShutOff is then set if the VM's host last
	// reported it as shut off.
	stranded, wasShutOff bool
}

// operate runs one request for a VM at a time, with the VM's present state.
func (sv *Server) operate(ctx context.Context, q VMRequest, verb string, do func(*vmOperation, context.Context) error) error {
	op := &vmOperation{VMRequest: q, sv: sv, term: sv.reconciler.CurrentTerm(), verb: verb}
	if op.term == nil {
		return haven.ErrNotMaster
	}
	if _, busy := sv.operating.LoadOrStore(q.VM, true); busy {
		return op.refuse("another request for it is in progress; try again in a moment")
	}
	defer sv.operating.Delete(q.VM)
	ctx, cancel := context.WithTimeout(ctx, lifecycleTimeout)
	defer cancel()
	for began := time.Now(); ; {
		op.overtaken = false
		err := op.observe(ctx)
		switch {
		case op.stateUnknown: // libvirt lists no VM while the hook of any start runs.
			err = op.markIfBusy(err)
		case err != nil:
			return err
		case op.record == nil || recovery.CaughtUp(op.record, op.inventory):
			err = do(op, ctx)
			if !op.overtaken {
				return err
			}
		default:
			err = op.refuse("Haven has not yet recorded its stop or its latest definition on %s. Try again, or run: haven vms %s", op.Host, plain.ShellQuote(q.Name))
		}
		if time.Since(began) > catchUpWithin || !sleep.For(ctx, catchUpEvery) {
			return err
		}
	}
}

// markIfBusy marks a refusal as worth repeating if the VM's host was starting VMs.
func (op *vmOperation) markIfBusy(err error) error {
	if e, ok := errors.AsType[*client.Error](err); ok && op.hostBusy {
		e.Type = client.ProblemBusy
	}
	return err
}

// readRecord copies the VM's record, and reports whether its host may be on.
func (op *vmOperation) readRecord() (hostOn bool) {
	op.sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		s = op.stateFor(s)
		op.record = nil
		if vm := s.VMs[op.VM]; vm != nil {
			op.record, op.Host = new(*vm), vm.Owner
		}
		hostOn = s.Hosts[op.Host] != nil && !s.Hosts[op.Host].ConfirmedOff()
		op.hostBusy = op.hostBusy || recovery.StartsOthers(s, op.Host, op.VM)
	})
	return hostOn
}

// observe reads the VM's record, and asks its host, because a report may be older than a user's last change.
func (op *vmOperation) observe(ctx context.Context) error {
	op.inventory, op.info, op.stateUnknown = haven.Inventory{}, haven.VMInfo{}, false
	if !op.readRecord() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	inv, err := op.sv.d.Peers.Inventory.Call(ctx, op.Host, op.sv.d.Ledger.Generation())
	switch {
	case err != nil:
		return op.refuse("its host %s does not respond and is not confirmed off. For the next step, run: haven explain %[1]s", op.Host)
	case inv.Has(op.VM) == haven.Unknown:
		op.stateUnknown = true
		return op.refuse("libvirt on %s does not report its state. For the next step, run: haven explain %[1]s", op.Host)
	}
	op.inventory = inv
	op.info, _ = inv.Find(op.VM)
	return nil
}

func (op *vmOperation) active() bool { return op.inventory.Has(op.VM) == haven.Yes }

func (op *vmOperation) refuse(format string, args ...any) error {
	return api.Refused("cannot %s %s: %w", op.verb, op.Name, fmt.Errorf(format, args...))
}

// check applies a rule to the cluster as it is now.
func (op *vmOperation) check(rule func(*ledger.State, recovery.Input, recovery.Config) error) (err error) {
	var input recovery.Input
	op.sv.withRecoveryInput(op.term, func(s *ledger.State, in recovery.Input, cfg recovery.Config) {
		input, err = in, rule(op.stateFor(s), in, cfg)
	})
	switch {
	case err == nil:
		return nil
	case op.sv.reconciler.AwaitsFirstReports(op.term, input):
		return fmt.Errorf("a new master is still collecting the hosts' reports; try again in a moment: %w", haven.ErrUnavailable)
	}
	return op.refuse("%w", err)
}

// hostRefusal returns the reason with which a host refused a call, or "" if the outcome is unknown.
func hostRefusal(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status == http.StatusConflict {
		return e.Detail
	}
	return ""
}

// refusedAsBusy reports whether a host has refused a call that is worth repeating.
func refusedAsBusy(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Type == client.ProblemBusy
}

// hostError describes the result of a call that makes the VM's host start or stop it.
func (op *vmOperation) hostError(err error) error {
	switch {
	case err == nil:
		return nil
	case hostRefusal(err) != "":
		return op.refuse("%s: %s", op.Host, hostRefusal(err))
	}
	return fmt.Errorf("%s has not confirmed the request (%s), and may still %s %s; check with 'haven vms %s': %w",
		op.Host, plain.Error(err), op.verb, op.Name, plain.ShellQuote(op.Name), haven.ErrUnavailable)
}

func (op *vmOperation) stoppedRequest(boot haven.BootID) peer.StoppedRequest {
	return peer.StoppedRequest{VM: op.VM, Boot: boot, Term: op.term.Term}
}

func (op *vmOperation) verifyLeadership(ctx context.Context) error {
	return op.sv.d.Consensus.VerifyLeadership(ctx, op.term.Leadership)
}

// fetchDefinition reads the VM's definition from its host.
func (op *vmOperation) fetchDefinition(ctx context.Context) (d recovery.Done, err error) {
	if !op.info.Persistent {
		return d, op.refuse("it is not protected, and no host that responds has its definition")
	}
	if op.record == nil && op.sv.d.Ledger.Level() >= ledger.RecordedLevel {
		op.sv.reconciler.actions.copyDefinition(ctx, recovery.CopyDefinition{Host: op.Host, VM: op.VM}, &d)
	} else {
		op.sv.reconciler.actions.FetchDefinition(ctx, recovery.FetchDefinition{Host: op.Host, VM: op.VM}, &d)
	}
	if d.Err != nil {
		return d, op.refuse("%s cannot read its definition: %s", op.Host, plain.Error(d.Err))
	}
	return d, nil
}

// StartVM starts a stopped VM. A protected VM, or one whose host is lost, is marked in the ledger as waiting for a
// start, and the recovery machine then chooses a host, or takes Act.StartOn. If the VM is still running after a request to shut
// it down, StartVM withdraws that request. For a VM that runs, it succeeds with a note for the operator.
func (sv *Server) StartVM(ctx context.Context, q VMRequest) (note string, err error) {
	err = sv.operate(ctx, q, "start", func(op *vmOperation, ctx context.Context) error {
		switch {
		case !op.active():
			return op.start(ctx)
		case op.Act.StartOn != "" && op.Act.StartOn != op.Host:
			return op.refuse("it is already active on %s. To move it, run: haven vm migrate %s %s", op.Host, plain.ShellQuote(op.Name), op.Act.StartOn)
		case op.record != nil && op.record.StopRequested():
			note = fmt.Sprintf("%s is still running on %s, and the request to shut it down is withdrawn. If its guest still powers off, start it again.", op.Name, op.Host)
			return op.Commit(ctx, ledger.WithdrawStop{VM: op.VM, At: op.record.Stop.At})
		case op.info.State == haven.VMPaused && op.record != nil && op.record.Hold.Reason != "": // The hold may forbid a resume.
			return op.refuse("it is paused on %s, not shut off. For the next step, run: haven explain %s", op.Host, plain.ShellQuote(op.Name))
		case op.info.State == haven.VMPaused:
			return op.refuse("it is paused on %s, not shut off. %s", op.Host, plain.StateAdvice(op.info, op.Host))
		case op.info.State != haven.VMRunning:
			return op.refuse("its state on %s is %s, not shut off. For details, run: haven vms %s", op.Host, op.info.State, plain.ShellQuote(op.Name))
		}
		note = fmt.Sprintf("%s is already running on %s.", op.Name, op.Host)
		return nil
	})
	return note, err
}

func (op *vmOperation) start(ctx context.Context) error {
	if err := op.useStranded(); err != nil {
		return err
	}
	vm, on := op.record, op.Act.StartOn
	var inPlace, waitsForRequest bool
	op.sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		inPlace = recovery.StartsInPlace(s, vm, op.info)
		waitsForRequest = vm != nil && recovery.OnlyPriorityKeepsOff(s, vm)
	})
	if inPlace && (on == "" || on == op.Host) {
		return op.startInPlace(ctx)
	}
	if err := op.checkNamedHost(inPlace); err != nil {
		return err
	}
	if vm.Hold.Reason != "" && vm.Desired == ledger.DesiredRunning && !waitsForRequest {
		return api.Refused("%s is on hold: %s. For the next step, run: haven explain %s", vm.Name, plain.VMHoldTitle(vm.Hold.Reason), plain.ShellQuote(vm.Name))
	}
	err := op.check(func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		if on != "" && vm.Phase == ledger.PhaseFreed {
			if err := recovery.CheckStartFits(s, in, cfg, vm, on); err != nil {
				return err
			}
		}
		if waitsForRequest {
			return recovery.CheckRetry(s, vm)
		}
		if !s.VMs[op.VM].IsStopped() {
			return nil // For a VM in any other state, the ledger accepts or rejects the command below.
		}
		return recovery.CheckStart(s, in, cfg, s.VMs[op.VM], on)
	})
	if err != nil {
		return err
	}
	return op.sv.AdmitStart(ctx, op.VM, op.Name, on, func() error {
		return op.Commit(ctx, ledger.StartVM{VM: op.VM, Epoch: vm.Epoch, By: op.Act.By, At: time.Now(), Host: on})
	})
}

// checkNamedHost refuses a start on a host of the operator's choice that no order can carry out.
func (op *vmOperation) checkNamedHost(startsInPlace bool) error {
	switch {
	case op.Act.StartOn == "":
		return nil
	case op.sv.d.Ledger.Level() < ledger.StartOnLevel:
		return op.refuse("until all hosts are upgraded, Haven chooses the host of a start. Start it without a host, and then migrate it")
	case op.record != nil && op.record.Phase == ledger.PhaseOrdered:
		return op.refuse("it is already being started on %s", op.Host)
	case !startsInPlace:
		return nil
	}
	if err := recovery.CheckStartAway(op.record, op.info, op.Host, op.Act.StartOn); err != nil {
		return op.refuse("%w", err)
	}
	return nil
}

// startInPlace has libvirt start the VM on the host where it is defined. It first checks that no other VM writes to
// the same disks. The host's start guard, if enabled, repeats that check.
func (op *vmOperation) startInPlace(ctx context.Context) error {
	d, err := op.fetchDefinition(ctx)
	if d.Err != nil {
		return op.markIfBusy(err)
	}
	if err != nil {
		return err
	}
	claim := ledger.Claim{VM: op.VM, Name: op.Name, Host: op.Host, Boot: d.Boot, Writes: d.Facts.Needs.Writes}
	unlisted := false // Only the inventories show the state of a VM without a record.
	err = op.check(func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		unlisted = op.record == nil && !in.Hosts[op.Host].LastInventory().Complete
		return recovery.CheckStartInPlace(s, in, cfg, claim)
	})
	if err != nil && unlisted {
		return op.markIfBusy(err)
	}
	if err != nil {
		return err
	}
	if err := op.verifyLeadership(ctx); err != nil {
		return err
	}
	_, err = op.sv.d.Peers.StartDefined.Call(ctx, op.Host, op.stoppedRequest(d.Boot))
	if refusedAsBusy(err) {
		return op.markIfBusy(op.hostError(err))
	}
	return op.hostError(err)
}

// ShutDownVM asks a VM's guest to shut down or, with Act.Force, powers the VM off. A VM that is off
// already is no error.
func (sv *Server) ShutDownVM(ctx context.Context, q VMRequest) error {
	return sv.operate(ctx, q, "shut down", (*vmOperation).shutDown)
}

func (op *vmOperation) shutDown(ctx context.Context) error {
	if op.Act.Again && op.record != nil && !op.record.StopRequested() {
		return op.refuse("the earlier request has ended")
	}
	if op.startIsOpen() {
		return op.awaitStart()
	}
	if !op.active() {
		return op.keepOff(ctx)
	}
	err := op.check(func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		return recovery.CheckStop(s, in, cfg, op.Host, op.info, op.Act.Force)
	})
	if err != nil {
		return err
	}
	q := peer.ShutDownRequest{VM: op.VM, Boot: op.inventory.Boot, Term: op.term.Term, Force: op.Act.Force, Resume: !op.Act.Force, StayOff: true}
	var stop ledger.StopVM
	if op.record != nil {
		q.Epoch, stop = op.record.Epoch, op.stopCommand()
	}
	if op.record != nil && !op.Act.Again { // This comes first, so that no master restarts the VM if its host fails now.
		if err := op.Commit(ctx, stop); err != nil {
			return op.unlessRestarted(err)
		}
		if op.record.Runs() && op.recordNow().IsStopped() { // It has crashed meanwhile.
			return nil
		}
	}
	if err := op.verifyLeadership(ctx); err != nil {
		return err
	}
	_, err = op.sv.d.Peers.ShutDown.Call(ctx, op.Host, q)
	// If the host refused, withdraw the stop from the ledger, unless an earlier request was already pending: the
	// guest may still be shutting down because of that one.
	if hostRefusal(err) != "" && op.record != nil && !op.record.StopRequested() {
		if failed := op.Commit(ctx, ledger.WithdrawStop{VM: op.VM, At: stop.At}); failed != nil {
			return op.refuse("%s: %s. The request could not be withdrawn (%s), so the VM stays off if it fails in the next five minutes", op.Host, hostRefusal(err), plain.Error(failed))
		}
	}
	return op.hostError(err)
}

func (op *vmOperation) stopCommand() ledger.StopVM {
	return ledger.StopVM{VM: op.VM, Epoch: op.record.Epoch, By: op.Act.By, At: time.Now()}
}

// keepOff answers the request to shut down a VM that is not active on its host.
func (op *vmOperation) keepOff(ctx context.Context) error {
	cancels := false
	err := op.check(func(s *ledger.State, in recovery.Input, cfg recovery.Config) (err error) {
		cancels, err = recovery.CheckStaysOff(s, in, cfg, op.Host, op.VM)
		return err
	})
	if err == nil && op.record == nil {
		return op.cancelDeferredStart(ctx)
	}
	if err == nil && cancels {
		err = op.Commit(ctx, op.stopCommand())
	}
	return op.unlessRestarted(err)
}

// startIsOpen reports whether the ledger has yet to record the result of a start. An order cannot be recalled (P1).
func (op *vmOperation) startIsOpen() bool {
	if op.record == nil || op.record.Unprotected {
		return false
	}
	return op.record.Phase == ledger.PhaseOrdered || (op.record.Phase == ledger.PhaseFreed && op.active())
}

// recordNow returns a copy of the VM's present record, or nil.
func (op *vmOperation) recordNow() (record *ledger.VM) {
	op.sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[op.VM]; vm != nil {
			record = new(*vm)
		}
	})
	return record
}

// unlessRestarted returns err, unless its cause is a start that was ordered since the VM's record was read.
func (op *vmOperation) unlessRestarted(err error) error {
	if err == nil || op.record == nil {
		return err
	}
	if now := op.recordNow(); now != nil && now.Order != nil && now.Order.Epoch > op.record.Epoch {
		return op.awaitStart()
	}
	return err
}

// awaitStart has a shutdown repeated, because the VM is being started. Its result is the answer if the start takes too long.
func (op *vmOperation) awaitStart() error {
	op.overtaken, op.hostBusy = true, true
	return op.markIfBusy(op.refuse("it is being started; try again in a moment"))
}
