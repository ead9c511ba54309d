package views

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/internal/recovery/rules"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// protectedVMView returns the view of a protected VM.
func (vw *Views) protectedVMView(s *ledger.State, vm *ledger.VM, assessed master.Assessments, cfg *recovery.Config) client.VM {
	info := vw.observedState(s, vm)
	v := client.VM{
		VM: vm.ID, Name: vm.Name, Protected: true, Desired: string(vm.Desired), Phase: string(vm.Phase), Owner: vm.Owner,
		Priority: s.ConfiguredPolicy(vm).Priority, Obstacles: vm.Obstacles(), FirmwareSaved: vm.Firmware.At,
		Epoch: vm.Epoch, State: info.State, Reason: info.Reason, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, Hold: vm.Hold, Incident: vm.Incident,
		Migration: vw.migrationView(vm), ToMove: vm.MoveRequest != nil, PendingMove: pendingMove(vm), StopRequested: vm.StopRequested(),
	}
	assessed.Describe(&v)
	vw.addNetworkProblem(&v, s, vm, cfg)
	describeFirmware(&v, vm)
	v.Verification = verificationView(vm)
	addTrouble(&v, s, vm, time.Now())
	v.Backups = backupsView(vm.SnapshotMetadata)
	v.Remediations, v.Failback = remediations(vm), recovery.FailbackStatus(s, vm, *cfg, time.Now())
	if vm.Order != nil {
		v.Order = vm.Order.Status
		if vm.Order.Adapted && vm.Order.Epoch == vm.Epoch && vm.Runs() {
			v.Adapted = vm.Order.Detail
		}
	}
	if vm.Freed != nil && vm.Phase == ledger.PhaseFreed {
		v.Why = "it is down and waits for a host: " + whyDown(vm.Freed)
	}
	if v.StopRequested {
		v.Failover, v.FailoverProblems = client.FailoverOff, nil
		v.Why = failover.StaysOffAsAsked(vm.Name)
	}
	if s.OptedOut(vm.ID) {
		v.NotProtected = string(recovery.UnprotectedOperator)
		v.Why = s.Overrides[vm.ID].By + " turned its protection off, so Haven does not restart it; its autostart stays off until its host reports its definition"
	}
	return v
}

// isStarting reports whether a VM does not run yet, and a host that reports is starting it.
func (vw *Views) isStarting(s *ledger.State, v *client.VM) bool {
	host := recovery.StartingOn(s, v.VM)
	if host == "" || v.State == haven.VMRunning {
		return false
	}
	rep := vw.d.Evidence.ReportOf(host)
	return rep != nil && time.Since(rep.At) <= vw.d.Hosts.ConnectedTimeout()
}

// whyDown explains why a VM that waits for a restart is not running.
func whyDown(f *ledger.Freed) string {
	switch f.By {
	case ledger.FreedByProof:
		return fmt.Sprintf("%s went down", f.Host)
	case ledger.FreedByReboot:
		return fmt.Sprintf("%s rebooted", f.Host)
	case ledger.FreedByHostShutdown:
		return fmt.Sprintf("%s was shut down", f.Host)
	case ledger.FreedByFence:
		return fmt.Sprintf("%s was cut off from its storage", f.Host)
	case ledger.FreedByHeartbeat, ledger.FreedByStop:
		return fmt.Sprintf("it was stopped on %s, to restart elsewhere", f.Host)
	case ledger.FreedByShutdown:
		return fmt.Sprintf("it was shut down for planned work on %s", f.Host)
	case ledger.FreedByOperator:
		return "an operator asked for its start"
	case ledger.FreedByRefusal, ledger.FreedByFailure:
		return fmt.Sprintf("it could not be started on %s: %s", f.Host, cmp.Or(f.Detail, "no cause given"))
	case ledger.FreedByGone, ledger.FreedByRemediation:
	}
	return fmt.Sprintf("it stopped on %s (%s)", f.Host, cmp.Or(f.Detail, "no cause given"))
}

// VM returns the view of one VM, by its UUID or name.
func (vw *Views) VM(name string) (any, error) {
	vm, err := vw.FindVM(name)
	if err != nil {
		return nil, err
	}
	vm = vw.d.Planner.WithReadiness([]client.VM{vm})[0]
	out := client.VMDetail{VM: vm, Configured: configuredPolicy(vw.d.Config.Current(), vm.Owner)}
	vw.withBuilder(func(r *viewBuilder) {
		s := r.s
		out.Summary = r.facts.OfVM(vm, r.incidentOf(vm))
		if record := s.RecordOf(vm.VM); record != nil {
			if d := r.downtime(record, time.Time{}); len(d.Outages) > 0 {
				out.Downtime = &d
			}
		}
		known := s.VMs[vm.VM]
		if known == nil || known.Unprotected {
			known = &ledger.VM{ID: vm.VM}
		}
		out.Policy, out.Needs = s.ExplainPolicy(known), known.Facts.Needs
		if w := s.Overrides[vm.VM]; w != nil {
			out.Override = &client.VMOverride{Protect: w.Protect, Policy: w.Policy, By: w.By, At: w.At}
		}
	})
	vw.WithRules(func(_ *ledger.State, site *rules.Site) { out.Problems = site.ProblemsOf(vm.VM) })
	return out, nil
}

// Definition returns the recorded definition of a VM, by its UUID or name.
func (vw *Views) Definition(name string) (out client.VMDefinition, err error) {
	v, err := vw.FindVM(name)
	if err != nil && !errors.Is(err, haven.ErrNotFound) {
		return out, err
	}
	err = api.Refused("Haven has no definition of %q. It records those of persistent VMs that no cloud manager owns, once all hosts are upgraded", name)
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.RecordOf(v.VM); vm != nil {
			var xml []byte
			if xml, err = vm.Definition.Unpack(); err == nil {
				xml, err = libvirt.Export(xml)
			}
			out = client.VMDefinition{VM: vm.ID, Name: vm.Name, Host: vm.Owner, XML: string(xml), Outdated: vm.Revision.BlocksStart()}
		}
	})
	return out, err
}

// FindVM finds a VM by its UUID or its name, protected or not.
func (vw *Views) FindVM(name string) (client.VM, error) {
	if name == "" {
		return client.VM{}, errNoSuchVM(name)
	}
	var found []client.VM
	for _, v := range vw.SelectVMs(VMFilter{Name: name}) {
		// A VM may be defined on several hosts. Prefer the one where it runs.
		if i := slices.IndexFunc(found, func(o client.VM) bool { return o.VM == v.VM }); i < 0 {
			found = append(found, v)
		} else if !found[i].Protected && copyRank(v, vw.lastListed(v.Owner)) > copyRank(found[i], vw.lastListed(found[i].Owner)) {
			found[i] = v
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var ids []string
		for _, v := range found {
			ids = append(ids, string(v.VM))
		}
		return client.VM{}, api.Refused("%d VMs have the name %s; use one of these UUIDs: %s", len(found), name, strings.Join(ids, ", "))
	}
	id, notID := haven.ParseVMID(name)
	hasOverride := false
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { hasOverride = notID == nil && s.Overrides[id] != nil })
	if !hasOverride {
		return client.VM{}, errNoSuchVM(name)
	}
	return client.VM{VM: id, State: haven.VMUnknown, Why: "no host that reports has it"}, nil
}

func errNoSuchVM(name string) error {
	return fmt.Errorf("VM %q: %w: no host that reports has it", name, haven.ErrNotFound)
}

// lastListed returns the VMs that a host last listed, if its libvirt lists none now.
func (vw *Views) lastListed(host haven.HostID) []haven.VMInfo {
	if rep := vw.d.Evidence.ReportOf(host); rep != nil && len(rep.LastInventory.VMs) == 0 {
		return rep.LastListed
	}
	return nil
}

// copyRank ranks the views of a VM that is defined on several hosts: 2 if the VM is active on v's host, 1
// if that is unknown, and 0 if it is not.
func copyRank(v client.VM, lastListed []haven.VMInfo) int {
	last, listed := haven.Inventory{VMs: lastListed}.Find(v.VM)
	switch {
	case !v.State.Present(), v.State == haven.VMUnknown && listed && !last.State.Present():
		return 0
	case v.State == haven.VMUnknown:
		return 1
	}
	return 2
}

// ReportedState returns a VM's state from its owner's latest report, or unknown if that report is stale.
func (vw *Views) ReportedState(vm *ledger.VM) haven.VMInfo {
	unknown := haven.VMInfo{State: haven.VMUnknown}
	rep := vw.d.Evidence.ReportOf(vm.Owner)
	if rep == nil || rep.Boot != vm.OwnerBoot {
		return unknown
	}
	inv := rep.CurrentInventory(vw.d.Hosts.ConnectedTimeout())
	switch info, listed := inv.Find(vm.ID); {
	case (!listed || info.State == haven.VMShutOff) && slices.Contains(inv.Processes, vm.ID):
		return unknown // libvirt has lost track of its QEMU process.
	case listed:
		return info
	case inv.Complete:
		return haven.VMInfo{State: haven.VMShutOff}
	}
	return unknown
}

// reportedVMView returns the view of a VM that a host reports and that is not in the ledger.
func (vw *Views) reportedVMView(s *ledger.State, host haven.HostID, rep *evidence.HostReport, info haven.VMInfo) client.VM {
	v := client.VM{
		VM: info.ID, Name: info.Name, Manager: info.Manager, Owner: host, State: info.State, Reason: info.Reason,
		MemoryMiB: info.MemoryMiB, VCPUs: info.VCPUs,
	}
	v.NotProtected, v.Why = vw.whyUnprotected(s, info)
	if libvirtIsBusy(rep) || time.Since(rep.At) > vw.d.Hosts.ConnectedTimeout() {
		v.State, v.Reason = haven.VMUnknown, fmt.Sprintf("%s when %s last reported", info.State, host)
		if seen := vw.stateFromHeartbeat(host, info.ID); seen.State != haven.VMUnknown && info.Manager == "" {
			v.State, v.Reason = seen.State, seen.Reason
		}
	}
	return v
}

// unreportedVMView returns the view of a recorded VM that its host does not report. rep may be nil.
func (vw *Views) unreportedVMView(s *ledger.State, vm *ledger.VM, rep *evidence.HostReport) client.VM {
	v := vw.trackedVMView(s, vm)
	v.Obstacles = vm.Obstacles()
	if rep != nil && rep.LastInventory.Complete && v.Reason != client.ReasonHostOff {
		v.State, v.Reason = haven.VMShutOff, client.ReasonDefinitionLost
	}
	return v
}

// trackedVMView returns the view of an unprotected VM from its record in the ledger. The view includes its migration,
// or the start that an operator has requested.
func (vw *Views) trackedVMView(s *ledger.State, vm *ledger.VM) client.VM {
	info := vw.ReportedState(vm)
	v := client.VM{
		VM: vm.ID, Name: vm.Name, Owner: vm.Owner, State: info.State, Reason: info.Reason, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs,
		Obstacles: vm.Facts.Obstacles, Hold: vm.Hold, Migration: vw.migrationView(vm), ToMove: vm.MoveRequest != nil,
		PendingMove: pendingMove(vm), Verification: verificationView(vm),
	}
	if h := s.Hosts[vm.Owner]; h != nil && h.ConfirmedOff() && !vm.InAnyMigration() {
		v.State, v.Reason = haven.VMShutOff, client.ReasonHostOff
	}
	if vm.StartRequested {
		v.Desired, v.Phase = string(vm.Desired), string(vm.Phase)
		v.Epoch = vm.Epoch
	}
	v.NotProtected, v.Why = vw.whyUnprotected(s, haven.VMInfo{
		ID: vm.ID, Name: vm.Name, State: info.State, Persistent: true, HasPolicy: vm.Facts.HasPolicy,
	})
	return v
}

// whyUnprotected returns the reason code and explanation for a reported VM that is not protected.
func (vw *Views) whyUnprotected(s *ledger.State, info haven.VMInfo) (reason, why string) {
	r := recovery.WhyUnprotected(s, vw.d.Config.Current().Restart.Protect == "all", info)
	switch r {
	case recovery.UnprotectedManaged:
		why = "it belongs to " + info.Manager.Title() + ", and Haven leaves it alone"
	case recovery.UnprotectedTransient:
		why = fmt.Sprintf("it is transient; to protect it all the same, run 'haven vm protect %s'", info.Name)
	case recovery.UnprotectedOperator:
		w := s.Overrides[info.ID]
		why = fmt.Sprintf("%s turned its protection off; to turn it on, run 'haven vm protect %s'", w.By, info.Name)
	case recovery.UnprotectedNobody:
		why = fmt.Sprintf("restart.protect is opt-in; to protect it, run 'haven vm protect %s'", info.Name)
	case recovery.UnprotectedStopped:
		why = "it does not run"
	case recovery.UnprotectedUnread:
		why = "its definition is not in the ledger yet"
		if trouble := vw.d.Master.CurrentTerm().ProtectProblems()[info.ID].Why; trouble != "" {
			why += ": " + trouble
		}
	}
	return string(r), why
}

// migrationView returns the view of a VM's latest migration, or nil.
func (vw *Views) migrationView(vm *ledger.VM) *client.Migration {
	m := vm.Migration
	if m == nil {
		return nil
	}
	v := &client.Migration{
		From: m.From, To: m.To, Cause: string(m.Request.Cause), By: m.Request.By, BegunAt: m.BegunAt, EndedAt: m.EndedAt,
		Result: string(m.Result), Detail: m.Detail, DetailText: m.Detail, Tries: m.Tries,
	}
	if m.Result == ledger.MoveWaits && m.Request.Cause == ledger.MoveOperator && !waitsAsRequested(vm) {
		v.Result = string(ledger.MoveCancelled)
		v.Detail = "the request ended while it waited"
		v.DetailText = v.Detail
		return v
	}
	v.NeedsFix = m.WaitReason == recovery.WaitsForFix
	if m.Result == "" {
		r := vw.d.Actions.MigrationProgress(vm.ID, m.N)
		v.Percent, v.WaitsFor, v.Pass, v.Throttle = r.Percent, r.WaitsFor, r.Pass, r.Throttle
	}
	return v
}

// pendingMove returns an operator's request to migrate a VM, unless a migration is under way.
func pendingMove(vm *ledger.VM) *client.PendingMove {
	q := vm.MoveRequest
	if q == nil || vm.OpenMigration() != nil {
		return nil
	}
	v := &client.PendingMove{To: q.To, By: q.By, Reason: q.Reason, At: q.At}
	if waitsAsRequested(vm) {
		v.Why = vm.Migration.Detail
	}
	return v
}

// waitsAsRequested reports whether a VM's latest migration is the operator's present request, and cannot begin.
func waitsAsRequested(vm *ledger.VM) bool {
	m, q := vm.Migration, vm.MoveRequest
	if m == nil || q == nil {
		return false
	}
	return m.Result == ledger.MoveWaits && m.Request.Same(ledger.MigrationRequest{Cause: ledger.MoveOperator, Since: q.At})
}

// remediations returns a VM's remediation attempts, newest first.
func remediations(vm *ledger.VM) (all []client.Treatment) {
	for _, r := range slices.Backward(vm.Remediations) {
		t := client.Treatment{At: r.BegunAt, Host: r.Host, Do: string(r.Action), For: r.HoldReason, Result: "done", Detail: r.Detail}
		t.DetailText = r.Detail
		switch {
		case r.Failed:
			t.Result = "failed"
		case r.EndedAt.IsZero():
			t.Result = "under way"
		}
		all = append(all, t)
	}
	return all
}
