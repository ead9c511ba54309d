package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// remediator resumes, resets or stops VMs that are paused or hung on their host.
type remediator struct {
	*stepContext
	locations *vmLocator
	placement *placer

	attempts map[haven.VMID]remediationAttempts // of the remediations in progress
	pauses   map[haven.VMID]ioPause
}

func newRemediator(sc *stepContext, locations *vmLocator, placement *placer) *remediator {
	return &remediator{
		stepContext: sc,
		locations:   locations,
		placement:   placement,
		attempts:    map[haven.VMID]remediationAttempts{},
		pauses:      map[haven.VMID]ioPause{},
	}
}

// Remediate asks a host's agent to remediate a VM that is paused or hung.
type Remediate struct {
	Host   haven.HostID
	Boot   haven.BootID
	VM     haven.VMID
	Epoch  haven.Epoch
	N      int // the remediation's number in the ledger
	Action ledger.RemediationAction
}

// Key allows one remediation per VM at a time.
func (a Remediate) Key() string { return "treat/" + string(a.VM) }

// Limits of remediations.
const (
	remediationRetry = 5 * time.Second // delay before an unanswered request is repeated
	remediationTries = 6               // requests before a resume or reset is given up
	// remediationsPerHour bounds the resets or stops of one VM for the same reason.
	remediationsPerHour = 3
	// ioErrorPatience is how long a VM stays paused on an I/O error before it is stopped for a restart elsewhere. A
	// brief outage ends within that time.
	ioErrorPatience = 10 * time.Second
)

// resumeDelays are the delays before successive resumes within an hour. They grow, because a full disk pauses the
// VM again at once.
var resumeDelays = [...]time.Duration{0, 10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute}

// diagnose returns the hold for a VM that is on its owner but not working, if any. A VM that its
// user paused is left alone.
func (rm *remediator) diagnose(s *ledger.State, vm *ledger.VM, info haven.VMInfo) haven.Hold {
	rm.locations.clearInterrupted(vm.ID, info.StateClass())
	switch info.StateClass() {
	case haven.ClassIOError:
		if info.FullDisk != "" {
			return haven.Hold{Reason: haven.HoldIOError, Detail: "its host paused it: the storage of " + info.FullDisk + " is full"}
		}
		return haven.Hold{Reason: haven.HoldIOError, Detail: "its host paused it: " + rm.failedDisk(vm)}
	case haven.ClassHung:
		return haven.Hold{Reason: haven.HoldGuestHung, Detail: "its watchdog fired and paused it, so it needs a resume after the reset"}
	case haven.ClassStuck:
		why := "its host paused it: " + info.Reason
		if info.Reason == "unknown" {
			why = "QEMU paused it after an error"
		}
		info.Name = vm.Name
		return haven.Hold{Reason: haven.HoldPaused, Detail: why + ". " + plain.StateAdvice(info, vm.Owner).String()}
	case haven.ClassRuns:
		if slices.Contains(rm.in.Hosts[vm.Owner].HungGuests, vm.ID) {
			return haven.Hold{Reason: haven.HoldGuestHung, Detail: hungGuestDetail}
		}
	case haven.ClassMoving:
		return rm.locations.interruptedHold(s, vm, info)
	case haven.ClassPaused, haven.ClassMoved, haven.ClassStopped, haven.ClassFailed, haven.ClassUnknown:
	}
	return haven.Hold{}
}

// failedDisk describes which disk of a VM failed, as far as is known. libvirt reports only that one
// did.
func (rm *remediator) failedDisk(vm *ledger.VM) string {
	disks := vm.Facts.Needs.Disks
	for _, disk := range disks {
		if check, _ := rm.placement.diskState(vm.Owner, disk); check.readable == haven.No {
			return disk + " cannot be read"
		}
	}
	switch len(disks) {
	case 0:
		return "one of its disks failed"
	case 1:
		return disks[0] + " failed, or has no space left"
	}
	return fmt.Sprintf("one of its disks failed, or has no space left: %s", strings.Join(disks[:min(len(disks), maxNamesInMessage)], ", "))
}

// step holds a VM that is not working, and remediates it if its policy asks for that. Without a
// policy it is only held (P4), unless it is paused for lack of space.
func (rm *remediator) step(s *ledger.State, vm *ledger.VM, info haven.VMInfo) {
	hold := rm.diagnose(s, vm, info)
	r, remediating := vm.CurrentRemediation()
	if info.StateClass() == haven.ClassUnknown && (!remediating || r.Action != ledger.RemediationStop) {
		return // The process exists but its state is unknown, so holds and remediations stay as they are (P5).
	}
	if remediating {
		rm.continueRemediation(vm, r, hold)
		return
	}
	do := remediationFor(s, vm, hold.Reason)
	pause := rm.observePause(vm, info)
	if pause.forSpace {
		do = ledger.RemediationResume
	}
	if hold.Reason == "" && vm.MayRunUnseen() && !s.CanProtectAgain(vm) {
		hold = haven.Hold{Reason: haven.HoldNeedsOperator, Detail: fmt.Sprintf("it runs, and is not protected: host %[1]s, where a restored copy of the ledger has it, may start it at its next boot; it is protected when %[1]s has joined, or after 'haven host remove %[1]s'", vm.GaveUp.Host)}
	}
	if do == "" {
		rm.holdVM(vm, hold)
		return
	}
	n, last := rm.recentRemediations(vm, hold.Reason, do)
	if do != ledger.RemediationResume && n >= remediationsPerHour {
		rm.holdVM(vm, haven.Hold{Reason: haven.HoldNeedsOperator, Detail: fmt.Sprintf("%s again, after %s within an hour", plain.HoldTitle(hold.Reason), plain.Count(n, "remediation"))})
		return
	}
	rm.holdVM(vm, hold)
	if left := max(rm.delay(vm, do, n, last), pause.wait(rm.now, do, n, last)); left > 0 {
		rm.wake(left)
		return
	}
	if s.Disarm != nil || s.OutOfService(s.Hosts[vm.Owner]) || rm.locations.otherRunningHost(vm) != "" {
		return
	}
	if do == ledger.RemediationResume && !rm.readsDisks(vm) {
		return
	}
	// A guest that hung may start again where it was, if that host takes VMs.
	leaves := hold.Reason == haven.HoldIOError || whyRefusesVMs(s, s.Hosts[vm.Owner], rm.in.Hosts[vm.Owner]) != ""
	if do == ledger.RemediationStop && leaves && !rm.wouldStartElsewhere(s, vm) {
		return
	}
	rm.propose(ledger.BeginRemediation{VM: vm.ID, Boot: vm.OwnerBoot, Remediation: ledger.Remediation{
		N: vm.LastRemediation().N + 1, Epoch: vm.Epoch, Host: vm.Owner, Action: do, HoldReason: hold.Reason, Term: rm.in.Term, BegunAt: rm.now,
	}})
	delete(rm.pauses, vm.ID)
	rm.wake(time.Millisecond)
	if pause.forSpace && !pause.wasFull && n > 0 {
		return // Nothing shows that there is space now, so another attempt is no news.
	}
	rm.notice(Notice{Kind: "vm-treated", Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.LastRemediation().N + 1), Text: plain.RemediationBegun(vm.Name, string(do), hold.Reason)})
}

// wouldStartElsewhere reports whether a VM that cannot restart in place would find another host
// once stopped. Only one VM is stopped per step, so that the next step sees the memory that is
// left.
func (rm *remediator) wouldStartElsewhere(s *ledger.State, vm *ledger.VM) bool {
	for _, c := range rm.out.Commands {
		if r, ok := c.(ledger.BeginRemediation); ok && r.Remediation.Action == ledger.RemediationStop {
			rm.wake(time.Millisecond)
			return false
		}
	}
	return rm.placement.spareMemory(s, vm.Owner).take(vm) && rm.placement.whyNoHost(s, vm, rm.placement.othersFor(s, vm)) == ""
}

// remediationFor returns the remediation that a VM's policy sets for a hold reason, or "" if the VM is only held.
func remediationFor(s *ledger.State, vm *ledger.VM, reason string) ledger.RemediationAction {
	if reason != haven.HoldIOError && reason != haven.HoldGuestHung {
		return "" // Avoid merging the policies of the many healthy VMs.
	}
	switch p := s.PolicyOf(vm); {
	case reason == haven.HoldIOError && p.IOError == haven.IOErrorResume:
		return ledger.RemediationResume
	case reason == haven.HoldGuestHung && p.Heartbeat == haven.HeartbeatReset:
		return ledger.RemediationReset
	case p.Priority == haven.PriorityOff: // Haven would not start it again.
	case reason == haven.HoldIOError && p.IOError == haven.IOErrorRestart:
		return ledger.RemediationStop
	case reason == haven.HoldGuestHung && p.Heartbeat == haven.HeartbeatRestart:
		return ledger.RemediationStop
	}
	return ""
}

// recentRemediations counts the remediations for one hold reason in the last hour, by the masters' timestamps, and
// returns when the last one ended. Resumes count apart from resets and stops.
func (rm *remediator) recentRemediations(vm *ledger.VM, reason string, do ledger.RemediationAction) (n int, last time.Time) {
	for _, r := range vm.Remediations {
		sameKind := (r.Action == ledger.RemediationResume) == (do == ledger.RemediationResume)
		if sameKind && r.HoldReason == reason && rm.now.Sub(r.BegunAt) < time.Hour {
			n, last = n+1, r.EndedAt
		}
	}
	return n, last
}

// delay returns how long to wait before the next remediation.
func (rm *remediator) delay(vm *ledger.VM, do ledger.RemediationAction, n int, last time.Time) time.Duration {
	switch {
	case do == ledger.RemediationResume:
		if n == 0 {
			return 0
		}
		return resumeDelays[min(n, len(resumeDelays)-1)] - rm.now.Sub(last)
	case vm.Hold.Reason == haven.HoldIOError:
		return ioErrorPatience - rm.now.Sub(vm.Hold.Since)
	case vm.Hold.Reason == haven.HoldGuestHung && n == 0:
		return 0
	case vm.Hold.Reason == haven.HoldGuestHung: // A report in transit may predate the last reset.
		return remediationRetry - rm.now.Sub(last)
	}
	return time.Second // Wait until the hold is committed.
}

// readsDisks reports whether the owner can read a VM's disks now, and asks it if it has not
// answered lately. Disks without a path on the host are skipped. One readable disk is enough,
// because a missing one may be a CD image that is no longer needed.
func (rm *remediator) readsDisks(vm *ledger.VM) bool {
	disks := vm.Facts.Needs.Disks[:min(len(vm.Facts.Needs.Disks), MaxDisksPerCheck)]
	some := len(disks) == 0
	for _, disk := range disks {
		result, known := rm.placement.diskState(vm.Owner, disk)
		if !known || rm.now.Sub(result.at) > remediationRetry || result.at.Before(vm.Hold.Since) {
			rm.begin(CheckDisks{Host: vm.Owner, Disks: disks})
			rm.wake(remediationRetry)
			return false
		}
		if result.readable == haven.Unknown {
			rm.wake(remediationRetry)
			return false
		}
		some = some || result.readable == haven.Yes
	}
	if !some {
		rm.wake(remediationRetry)
	}
	return some
}

// continueRemediation advances a remediation that is in the ledger, whichever master began it.
func (rm *remediator) continueRemediation(vm *ledger.VM, r ledger.Remediation, hold haven.Hold) {
	act := Remediate{Host: vm.Owner, Boot: vm.OwnerBoot, VM: vm.ID, Epoch: vm.Epoch, N: r.N, Action: r.Action}
	try := rm.attempts[vm.ID]
	if try.n != r.N {
		try = remediationAttempts{n: r.N}
	}
	_, inFlight := rm.inFlight[act.Key()]
	switch {
	case inFlight, try.endedAt.Equal(rm.now):
		return
	case hold.Reason == "" && r.Action != ledger.RemediationStop:
		rm.endRemediation(vm, r, false, "it is running again")
		return
	case try.times >= remediationTries && r.Action != ledger.RemediationStop: // A stop may be half done, so it is never given up.
		rm.endRemediation(vm, r, true, "its host does not answer")
		return
	case try.times > 0 && rm.now.Sub(try.at) < remediationRetry:
		rm.wake(remediationRetry - rm.now.Sub(try.at))
		return
	}
	try.times, try.at = try.times+1, rm.now
	rm.attempts[vm.ID] = try
	rm.begin(act)
}

// remediationAttempts counts the requests to the owner for remediation number n.
type remediationAttempts struct {
	n, times int
	at       time.Time
	endedAt  time.Time // the step in which its end was proposed
}

func (rm *remediator) endRemediation(vm *ledger.VM, r ledger.Remediation, failed bool, detail string) {
	rm.attempts[vm.ID] = remediationAttempts{n: r.N, endedAt: rm.now}
	rm.propose(ledger.EndRemediation{VM: vm.ID, N: r.N, Failed: failed, Detail: detail, At: rm.now})
	rm.notice(Notice{Kind: "vm-treatment-over", Alarm: failed, Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(r.N), Text: plain.RemediationEnded(vm.Name, string(r.Action), failed, detail)})
}

// remediationDone handles the result of a remediation. A stopped VM is freed only when its host has confirmed that it
// is gone (P1).
func (rm *remediator) remediationDone(s *ledger.State, act Remediate, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil {
		return
	}
	r, under := vm.CurrentRemediation()
	switch {
	case !under || r.N != act.N: // That remediation has ended.
	case vm.Owner != act.Host || vm.OwnerBoot != act.Boot: // The VM has left the boot that answered.
	case d.Err != nil && !d.Refused: // The remediation stays in the ledger, so the request is repeated.
	case d.Err != nil:
		rm.endRemediation(vm, r, true, plain.Error(d.Err))
	case act.Action != ledger.RemediationStop:
		rm.endRemediation(vm, r, false, d.Detail)
	case d.Gone == haven.Yes:
		rm.attempts[vm.ID] = remediationAttempts{n: r.N, endedAt: rm.now}
		rm.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: act.Host, Boot: act.Boot, By: ledger.FreedByRemediation, At: rm.now, Detail: d.Detail})
		rm.notice(Notice{Kind: "vm-released", Host: act.Host, VM: vm.ID, Text: vm.Name + " was stopped on its host, as its policy requires: " + d.Detail})
		rm.wake(time.Millisecond)
	default:
		rm.holdVM(vm, unconfirmedStopHold(d.Detail))
	}
}

func (rm *remediator) pruneRemediation(id haven.VMID) {
	delete(rm.attempts, id)
	delete(rm.pauses, id)
}
