package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// How long the master waits for news of a guest. Each master counts from its own start.
const (
	// unwatchedAfter is for a host that reports, but not about this guest.
	unwatchedAfter = time.Minute
	// silentAfter is for a host that does not report. It outlasts the restart of an agent.
	silentAfter = 5 * time.Minute
	// undecidedAfter is for a host that watches the guest, and has no result. It is longer than any wait of the host.
	undecidedAfter = 30 * time.Minute
)

// Limits that keep a faulty host from filling the log.
const (
	// guestRecordEvery and baselineEvery are the least times between two records about one VM in one epoch.
	guestRecordEvery = 15 * time.Second
	baselineEvery    = time.Minute
	// baselinesAfter is how long the master must have committed nothing before it stores baselines.
	baselinesAfter = 2 * time.Second
	// recordsAtOnce limits the records of each kind in one step.
	recordsAtOnce = 32
)

// guestVerifier copies what the hosts see of their guests into the ledger: baselines, the results of verifications,
// and which guests are cut off. It ends the verifications that get no result, and the marks that are outdated.
type guestVerifier struct {
	*stepContext
	guests map[haven.VMID]*guestProgress
	// lastCommandAt is when a step last proposed a command.
	lastCommandAt time.Time
}

// guestProgress is what this master knows of a VM in one epoch.
type guestProgress struct {
	epoch haven.Epoch
	// newsAt is when its host last had a result, reportedAt when it last reported the guest, and hostSilentAt when it
	// was last not connected. All begin with the time when this master began to follow the guest.
	newsAt       time.Time
	reportedAt   time.Time
	hostSilentAt time.Time
	// recordedAt and baselineAt are when it last proposed each kind of record, or zero.
	recordedAt time.Time
	baselineAt time.Time
}

// step must come after all other parts, so that it can give way to them.
func (gv *guestVerifier) step(s *ledger.State) {
	if s.Level < ledger.GuestStatusLevel {
		return
	}
	maps.DeleteFunc(gv.guests, func(id haven.VMID, p *guestProgress) bool {
		vm := s.RecordOf(id)
		return vm == nil || vm.Epoch != p.epoch
	})
	// Actions begin only after the commit, so a commit of its own would delay them.
	delaysActions := len(gv.out.Actions) > 0 && len(gv.out.Commands) == 0
	if delaysActions || gv.in.CommitsPending {
		return
	}
	gv.recordGuests(s)
	gv.clearMarks(s)
	if len(gv.out.Commands) == 0 && gv.now.Sub(gv.lastCommandAt) >= baselinesAfter {
		gv.recordBaselines(s)
	}
	if len(gv.out.Commands) > 0 {
		gv.lastCommandAt = gv.now
	}
}

func (gv *guestVerifier) progressOf(vm *ledger.VM) *guestProgress {
	if gv.guests[vm.ID] == nil {
		gv.guests[vm.ID] = &guestProgress{epoch: vm.Epoch, newsAt: gv.now, reportedAt: gv.now, hostSilentAt: gv.now}
	}
	return gv.guests[vm.ID]
}

// currentGuestReport returns what a running VM's host reports about its guest in its present epoch.
func currentGuestReport(vm *ledger.VM, in *Input) (_ gueststatus.Report, found bool) {
	report, found := in.Hosts[vm.Owner].GuestReport(vm.ID)
	if !found || !vm.Runs() || report.Epoch != vm.Epoch {
		return gueststatus.Report{}, false
	}
	return report, true
}

func (gv *guestVerifier) recordGuests(s *ledger.State) {
	recorded := 0
	for _, id := range gv.vmIDs {
		vm := s.VMs[id]
		record, differs := gv.nextRecord(s, vm)
		if !differs || recorded == recordsAtOnce {
			continue
		}
		progress := gv.progressOf(vm)
		if gv.now.Sub(progress.recordedAt) >= guestRecordEvery {
			progress.recordedAt = gv.now
			gv.propose(record)
			recorded++
		}
	}
}

// nextRecord returns what the ledger should have about a guest, and whether it has something else.
func (gv *guestVerifier) nextRecord(s *ledger.State, vm *ledger.VM) (_ ledger.RecordGuest, differs bool) {
	v, cut := vm.CurrentVerification(), vm.CurrentCutOff()
	record := ledger.RecordGuest{VM: vm.ID, Epoch: vm.Epoch, At: gv.now}
	if vm.Verification.Open() && (v == nil || !vm.Runs()) {
		record.Epoch = vm.Verification.Epoch
		record.Result, record.Detail = gueststatus.ResultCannotTell, "the VM stopped before there was a result"
		return record, true
	}
	report, found := currentGuestReport(vm, &gv.in)
	if !v.Open() && cut == nil && !contradicts(report, v) {
		return record, false
	}
	exempt := networkPolicy(s, vm, &gv.cfg) == haven.NetworkLostIgnore
	hasNews := found && !exempt && isNews(report, vm)
	whyNoNews := gv.followReports(vm, found, hasNews)
	switch {
	case hasNews:
		gv.copyReport(&record, report, vm)
	case exempt && mayChange(v):
		record.Result, record.Detail = gueststatus.ResultCannotTell, "its network_lost policy is ignore"
	case exempt: // The record ends the cut-off.
	case whyNoNews == "":
		return record, false
	case v.Open():
		record.Result, record.Detail = gueststatus.ResultCannotTell, whyNoNews
	}
	return record, changesLedger(record, v, cut)
}

// mayChange reports whether there is a verification whose result is not final.
func mayChange(v *ledger.Verification) bool { return v != nil && !v.Final() }

// contradicts reports whether a report says that a guest is cut off, or has another result than the ledger. v may be nil.
func contradicts(report gueststatus.Report, v *ledger.Verification) bool {
	hasOtherResult := mayChange(v) && report.Result != "" && report.Result != v.Result
	_, isCutOff := cutOffPath(report, v)
	return hasOtherResult || isCutOff
}

// cutOffPath returns the path on which a report says that a guest is cut off. v may be nil.
func cutOffPath(report gueststatus.Report, v *ledger.Verification) (_ gueststatus.Path, isCutOff bool) {
	switch {
	case mayChange(v) && report.Result == gueststatus.ResultCutOff:
		return report.ResultPath, true
	case report.Status.Reason == gueststatus.CutOff:
		return report.Status.Path, true
	}
	return gueststatus.Path{}, false
}

// isNews reports whether a report says if a guest is cut off. One does not while the host is verifying the guest.
func isNews(report gueststatus.Report, vm *ledger.VM) bool {
	v := vm.CurrentVerification()
	if path, isCutOff := cutOffPath(report, v); isCutOff {
		return ledger.ValidPath(path)
	}
	if m := vm.OpenMigration(); m != nil && m.Request.CutOff {
		// The migration itself may disturb the guest. That must not cancel it again and again.
		return report.Status.State == gueststatus.Working
	}
	return !mayChange(v) || ledger.KnownResult(report.Result)
}

// followReports notes what a guest's host reports now. It returns why Haven has stopped waiting for news, or "".
func (gv *guestVerifier) followReports(vm *ledger.VM, found, hasNews bool) string {
	p := gv.progressOf(vm)
	if hasNews {
		p.newsAt = gv.now
	}
	if found {
		p.reportedAt = gv.now
	}
	if !gv.in.Hosts[vm.Owner].Connected {
		p.hostSilentAt = gv.now
	}
	switch {
	case gv.now.Sub(later(p.reportedAt, p.hostSilentAt)) >= unwatchedAfter:
		return "its host does not watch it"
	case gv.now.Sub(p.reportedAt) >= silentAfter:
		return "its host has stopped reporting"
	case gv.now.Sub(p.newsAt) >= undecidedAfter:
		return "its host had no result after " + plain.Duration(undecidedAfter)
	}
	return ""
}

func (gv *guestVerifier) copyReport(record *ledger.RecordGuest, report gueststatus.Report, vm *ledger.VM) {
	v := vm.CurrentVerification()
	if mayChange(v) && ledger.KnownResult(report.Result) {
		record.Result = report.Result
		record.Detail = plain.Fit(report.ResultDetail, ledger.MaxGuestDetail)
	}
	if path, isCutOff := cutOffPath(report, v); isCutOff {
		record.CutOff = path
		record.LinkDown = gv.in.Networks.Of(path.Network, vm.Owner).Works == haven.No
	}
}

// changesLedger reports whether a record differs from a guest's verification or cut-off. Both may be nil.
func changesLedger(record ledger.RecordGuest, v *ledger.Verification, cut *ledger.CutOff) bool {
	if record.Result != "" && record.Result != v.Result {
		return true
	}
	if cut == nil {
		return record.CutOff != gueststatus.Path{}
	}
	return record.CutOff != cut.Path || (record.LinkDown && !cut.LinkDown)
}

// recordBaselines stores the baselines that have changed. Those that were stored longest ago come first.
func (gv *guestVerifier) recordBaselines(s *ledger.State) {
	var due []ledger.RecordBaseline
	for _, vms := range []map[haven.VMID]*ledger.VM{s.VMs, s.Recorded} {
		for _, vm := range vms {
			if record, isDue := gv.dueBaseline(s, vm); isDue {
				due = append(due, record)
			}
		}
	}
	slices.SortFunc(due, func(a, b ledger.RecordBaseline) int {
		return cmp.Or(gv.guests[a.VM].baselineAt.Compare(gv.guests[b.VM].baselineAt), cmp.Compare(a.VM, b.VM))
	})
	for _, record := range due[:min(len(due), recordsAtOnce)] {
		gv.guests[record.VM].baselineAt = gv.now
		gv.propose(record)
	}
}

// dueBaseline returns a guest's next baseline, and whether it is to be stored now.
func (gv *guestVerifier) dueBaseline(s *ledger.State, vm *ledger.VM) (_ ledger.RecordBaseline, isDue bool) {
	if !vm.Runs() {
		return ledger.RecordBaseline{}, false
	}
	record, differs := nextBaseline(s, vm, &gv.in)
	if !differs {
		return record, false
	}
	tooSoon := gv.now.Sub(gv.progressOf(vm).baselineAt) < baselineEvery
	gainsFlows := len(record.Baseline.Flows) > len(vm.Baseline.Flows) // It cannot do that often without losing some.
	return record, gainsFlows || !tooSoon
}

// nextBaseline returns the baseline that a guest's host reports, and whether it is to replace the ledger's.
func nextBaseline(s *ledger.State, vm *ledger.VM, in *Input) (_ ledger.RecordBaseline, differs bool) {
	report, _ := currentGuestReport(vm, in)
	switch {
	case s.Level < ledger.GuestStatusLevel, vm.KeepsBaseline(), vm.InAnyMigration():
		return ledger.RecordBaseline{}, false
	case report.Baseline == nil || report.Baseline.Equal(vm.Baseline):
		return ledger.RecordBaseline{}, false
	}
	baseline := ledger.BoundBaseline(*report.Baseline)
	return ledger.RecordBaseline{VM: vm.ID, Epoch: vm.Epoch, Baseline: baseline}, !baseline.Equal(vm.Baseline)
}

// awaitsBaseline reports whether the migration of an unprotected VM with traffic waits for its latest baseline. The
// VM may have got a new epoch when it became tracked, and its host's baseline counts once the host has learnt that.
func (mg *migrator) awaitsBaseline(s *ledger.State, vm *ledger.VM) bool {
	const patience = 3 * gueststatus.SampleInterval
	if s.Level < ledger.GuestStatusLevel || !vm.Unprotected {
		return false
	}
	report, _ := mg.in.Hosts[vm.Owner].GuestReport(vm.ID)
	hasTraffic := len(report.Reached) > 0 || vm.Baseline.InUse()
	return hasTraffic && report.Epoch != vm.Epoch && mg.now.Sub(mg.inventories.phaseSince(vm.ID)) < patience
}

// clearMarks ends the marks about paths that work again, and about networks that no VM uses.
func (gv *guestVerifier) clearMarks(s *ledger.State) {
	for _, id := range gv.hostIDs {
		for _, mark := range markedPaths(s.Hosts[id]) {
			if gv.worksAgain(s, s.Hosts[id], mark.Path) || !anyVMUses(s, mark.Path.Network) {
				gv.propose(ledger.ClearCutOffMarks{Host: id, Path: mark.Path})
			}
		}
	}
}

// worksAgain reports whether traffic on a path has reached a guest on a host since the last one was cut off there.
func (gv *guestVerifier) worksAgain(s *ledger.State, h *ledger.Host, path gueststatus.Path) bool {
	view, faultAt := gv.in.Hosts[h.ID], lastMarkedAt(h, path)
	// A report does not date its traffic. That is newer than the fault if the fault is old, or the guest came after it.
	if gv.now.Sub(faultAt).Abs() > gueststatus.MaxReachedAge() {
		return reachesAGuest(view, path)
	}
	return view.Connected && slices.ContainsFunc(view.Guests, func(r gueststatus.Report) bool {
		return isReached(r, path) && arrivedAfter(s.VMs[r.VM], r, faultAt)
	})
}

// reachesAGuest reports whether a host reports now that traffic on a path has lately reached one of its guests.
func reachesAGuest(view HostView, path gueststatus.Path) bool {
	return view.Connected && slices.ContainsFunc(view.Guests, func(r gueststatus.Report) bool { return isReached(r, path) })
}

func isReached(report gueststatus.Report, path gueststatus.Path) bool {
	isOnPath := func(reached gueststatus.Path) bool { return includes(path, reached) }
	return report.Status.State != gueststatus.NotWorking && slices.ContainsFunc(report.Reached, isOnPath)
}

// arrivedAfter reports whether a report is about a run of a guest on its host that began after t. vm may be nil.
func arrivedAfter(vm *ledger.VM, report gueststatus.Report, t time.Time) bool {
	if vm == nil || report.Epoch != vm.Epoch {
		return false
	}
	v := vm.CurrentVerification()
	return v != nil && v.BegunAt.After(t)
}

// includes reports whether a path on which a guest was cut off includes another. One without a family has both.
func includes(cutOff, other gueststatus.Path) bool {
	return cutOff.Network == other.Network && (cutOff.Family == "" || cutOff.Family == other.Family)
}

func anyVMUses(s *ledger.State, network haven.GuestNetwork) bool {
	for _, vms := range []map[haven.VMID]*ledger.VM{s.VMs, s.Recorded} {
		for _, vm := range vms {
			if usesNetwork(vm, network) {
				return true
			}
		}
	}
	return false
}
