package master

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// MoveStopped moves a stopped VM to Act.To, or to a host that suits it, and does not start it.
//
// The target gets a copy of everything first, and one commit then makes it the owner. A move that is
// interrupted therefore leaves the VM where it was, and at most an unused definition on the target.
func (sv *Server) MoveStopped(ctx context.Context, q VMRequest) error {
	return sv.operate(ctx, q, "move", (*vmOperation).relocate)
}

func (op *vmOperation) relocate(ctx context.Context) error {
	cause := ledger.MigrationRequest{Cause: ledger.MoveOperator, Since: time.Now(), By: op.Act.By, Reason: op.Act.Reason}
	if op.active() {
		return op.refuse("it has just been started; repeat the command to migrate it live")
	}
	if err := op.useStranded(); err != nil {
		return err
	}
	if op.record == nil {
		if err := op.track(ctx); err != nil {
			return err
		}
	}
	target, err := op.chooseTarget(op.record, nil)
	if err != nil {
		return err
	}
	q, err := op.buildReceiveRequest(ctx)
	if err != nil {
		return err
	}
	if target, err = op.deliver(ctx, q, target); err != nil {
		return err
	}
	sent, before := op.record, op.info
	if err := op.observe(ctx); err != nil {
		return err
	}
	if op.active() || op.info.ManagedSave || op.info.DefinitionSHA != before.DefinitionSHA {
		return op.refuse("it was started, saved or edited on %s meanwhile, and stays there", op.Host)
	}
	return op.Commit(ctx, ledger.RelocateVM{
		VM: op.VM, Epoch: sent.Epoch, DefinitionSHA: sent.Definition.SHA, FirmwareDigest: sent.Firmware.Digest,
		To: target.Host, ToBoot: target.Boot, Request: cause, At: time.Now(),
	})
}

func (op *vmOperation) chooseTarget(vm *ledger.VM, refused map[haven.HostID]string) (target recovery.HostBoot, err error) {
	err = op.check(func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		host, err := recovery.PlaceStopped(s, in, cfg, vm, op.Act.To, refused)
		if err == nil {
			target = recovery.HostBoot{Host: host, Boot: s.Hosts[host].Boot}
		}
		return err
	})
	return target, err
}

// track adds an unprotected VM to the ledger for the duration of its move, as a live migration does. That
// way its autostart flag moves with it, and its definition on the old host is set aside.
func (op *vmOperation) track(ctx context.Context) error {
	d, err := op.fetchDefinition(ctx)
	if err != nil {
		return err
	}
	op.sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { d.Facts = recovery.FactsOfCopy(s.Recorded[op.VM], d) })
	unlisted := &ledger.VM{
		ID: op.VM, Name: op.Name, Owner: op.Host, OwnerBoot: d.Boot, Phase: ledger.PhaseOwned, Desired: ledger.DesiredStopped,
		Facts: d.Facts, Unprotected: true,
	}
	if _, err := op.chooseTarget(unlisted, nil); err != nil {
		return err
	}
	record := recovery.FetchDefinition{Host: op.Host, VM: op.VM}.Record(d, true)
	record.Stopped = true
	record.Autostart, err = op.sv.reconciler.actions.DisableAutostart(ctx, op.term.Leadership, recovery.DisableAutostart{Host: op.Host, VM: op.VM})
	if err != nil {
		return err
	}
	if err := op.sv.commit(ctx, record); err != nil {
		return err
	}
	op.readRecord()
	if op.record == nil {
		return op.refuse("it has changed meanwhile; try again")
	}
	return nil
}

// buildReceiveRequest builds the request that gives the target host the VM's definition, snapshot metadata and
// firmware state. The snapshot metadata comes from the VM's host if the VM is still defined there.
// Otherwise the target restores the ledger's copy once it owns the VM.
func (op *vmOperation) buildReceiveRequest(ctx context.Context) (q peer.ReceiveRequest, err error) {
	vm := op.record
	if q.XML, err = vm.Definition.Unpack(); err != nil {
		return q, err
	}
	if op.info.Persistent {
		q.History, err = op.sv.d.Peers.StoppedHistory.Call(ctx, op.Host, op.stoppedRequest(op.inventory.Boot))
	}
	if err == nil && vm.Facts.Needs.FirmwareState {
		err = op.sv.reconciler.actions.collectFirmware(ctx, op.term, vm, q.XML)
	}
	if err != nil {
		return q, op.refuse("%s: %s", op.Host, cmp.Or(hostRefusal(err), plain.Error(err)))
	}
	op.readRecord()
	switch now := op.record; {
	case now == nil || now.Epoch != vm.Epoch || now.Definition.SHA != vm.Definition.SHA:
		return q, op.refuse("it has changed meanwhile; try again")
	case now.LastHost == "":
		return q, op.refuse("it has not run since the hosts were upgraded. Start it first with 'haven vm start %s'", plain.ShellQuote(op.Name))
	case now.LacksFirmware():
		return q, op.refuse("%s. Start it first with 'haven vm start %s'", recovery.FirmwareProblem(now).Problem, plain.ShellQuote(op.Name))
	}
	q.Name, q.Details = op.record.Name, *startDetails(op.sv.d.Ledger.Level(), op.record, "", q.XML)
	if op.info.Persistent || op.wasShutOff {
		q.Details.CheckDisks = nil // Its host has confirmed the disks. An overlay of one belongs to a clone.
	}
	if !op.info.Persistent { // Without a definition in libvirt, a CD image cannot be ejected, so it must not block the move.
		q.Details.Needs = slices.DeleteFunc(slices.Clone(q.Details.Needs), haven.Need.Optional)
	}
	return q, nil
}

// deliver sends a VM to target. Each time a host refuses the VM, it tries the next best host. It returns
// the host that accepted.
func (op *vmOperation) deliver(ctx context.Context, q peer.ReceiveRequest, target recovery.HostBoot) (recovery.HostBoot, error) {
	refused := map[haven.HostID]string{}
	for {
		if err := op.verifyLeadership(ctx); err != nil {
			return target, err
		}
		q.StoppedRequest = op.stoppedRequest(target.Boot)
		_, err := op.sv.d.Peers.ReceiveStopped.Call(ctx, target.Host, q)
		switch {
		case err == nil:
			return target, nil
		case hostRefusal(err) == "" || ctx.Err() != nil:
			return target, op.refuse("%s did not take it (%s), so it stays on %s", target.Host, plain.Error(err), op.Host)
		}
		refused[target.Host] = hostRefusal(err)
		if target, err = op.chooseTarget(op.record, refused); err != nil {
			return target, err
		}
	}
}
