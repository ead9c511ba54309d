package recovery

import (
	"cmp"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// migrationOutcome is the state in which a migration's job has left the VM.
type migrationOutcome int

const (
	outcomePending         migrationOutcome = iota // a report is missing, or libvirt is still cleaning up
	outcomeUnreported                              // a report has been missing for too long
	outcomeCompleteCopy                            // the source handed the VM over, and the target has not resumed it
	outcomeStaleCopy                               // the target has a paused copy that was not handed over
	outcomeRunsTwice                               // both hosts run the VM
	outcomeMoved                                   // the VM belongs to the target now
	outcomeCopyOnThirdHost                         // the source is paused, and a third host has the VM too
	outcomeThirdHostSilent                         // the source is paused, and a third host has not confirmed that it lacks the VM
	outcomeSourceResumable                         // the source is paused, and the VM never ran on the target
	outcomeStayed                                  // only the source has the VM, and needs no help
	outcomeLost                                    // neither host has the VM
	outcomeSourceInDoubt                           // the source is paused, and the VM may have run on the target since
	outcomeTwoCopies                               // both hosts keep a copy, and neither is known to be stale
)

// migrationFacts is what the master knows about a migration whose job is over.
type migrationFacts struct {
	from, to  migrationEnd
	thirdHost otherCopy // a host that is neither source nor target

	handedOver     bool // the source's agent reported that the target has the whole VM
	ranOnTarget    bool // see migrationProgress.ran
	sentOn         bool // the target lists the VM's arrival, and a later departure
	reachedCluster bool // the VM was handed over, or was seen on another host of the cluster
	targetSameBoot bool // the target's boot has not ended since the migration began
	// mayRetryResume is set if libvirt could not resume the source, and retryResumeFor has not passed.
	mayRetryResume bool

	// Each of these is set once Config.UnknownAfter has passed.
	reportOverdue  bool // since a report went missing
	cleanUpOverdue bool // since the job ended
	stuck          bool // since the job ended, and since a copy was last resumed or discarded
}

// classify returns the outcome. The cases overlap, and the first that matches applies.
func (f migrationFacts) classify() migrationOutcome {
	if !f.from.known || !f.to.known {
		if f.reportOverdue {
			return outcomeUnreported
		}
		return outcomePending
	}
	unusedCopy := f.to.hasPausedCopy() && !f.ranOnTarget
	sourceSettled := f.from.has == haven.No || f.from.runs() || f.sourceWaits() // The source will hand nothing more over.
	switch {
	case unusedCopy && f.leftSource():
		return outcomeCompleteCopy
	case unusedCopy && sourceSettled:
		return outcomeStaleCopy
	case f.from.runs() && f.to.runs():
		return outcomeRunsTwice
	case f.to.runs() && f.from.has == haven.No, f.to.migratesAway() && f.from.has == haven.No, f.endedOnTarget():
		return outcomeMoved
	case f.sourceWaits() && f.thirdHost.listed:
		return outcomeCopyOnThirdHost
	case f.to.has == haven.No:
		return f.classifyEmptyTarget()
	case f.stuck && f.from.info.State != haven.VMMigrating:
		return outcomeTwoCopies
	}
	return outcomePending
}

// classifyEmptyTarget returns the outcome for a VM that is not on the target.
func (f migrationFacts) classifyEmptyTarget() migrationOutcome {
	switch {
	case f.from.has == haven.No:
		return outcomeLost
	case f.sourceWaits() && f.neverRanOnTarget():
		return f.classifyResumable()
	case f.from.stuckAtSwitchover() && f.stuck:
		return outcomeSourceInDoubt
	case !f.from.stuckAtSwitchover() && (f.from.runs() || f.cleanUpOverdue):
		return outcomeStayed
	}
	return outcomePending
}

// classifyResumable returns the outcome for a paused source whose VM never ran on the target.
func (f migrationFacts) classifyResumable() migrationOutcome {
	switch {
	case f.thirdHost.host == "":
		return outcomeSourceResumable
	case f.cleanUpOverdue:
		return outcomeThirdHostSilent
	}
	return outcomePending
}

// leftSource reports whether the VM left the source by a migration that completed.
func (f migrationFacts) leftSource() bool {
	return f.from.has == haven.No && (f.handedOver || f.from.info.StateClass() == haven.ClassMoved)
}

// endedOnTarget reports whether the VM arrived, and has stopped since. It counts as moved, because
// only its owner reports whether its user wanted that stop.
func (f migrationFacts) endedOnTarget() bool {
	inactiveOnTarget := f.to.has == haven.No && f.to.info.State != ""
	return f.leftSource() && inactiveOnTarget && f.reachedCluster
}

// sourceWaits reports whether the source is paused for a switch-over that is not known to have happened.
func (f migrationFacts) sourceWaits() bool {
	return f.from.stuckAtSwitchover() && !f.handedOver && !f.ranOnTarget
}

// neverRanOnTarget reports whether the copy that is gone from the target ended without having run.
func (f migrationFacts) neverRanOnTarget() bool {
	if f.to.info.Reason == "shutdown" {
		return false
	}
	return f.mayRetryResume || (f.targetSameBoot && f.to.info.Reason != "crashed")
}

// shouldRetryResume reports whether to resume the source before the target reports that its copy is gone.
func (f migrationFacts) shouldRetryResume() bool {
	switch {
	case !f.sourceWaits() || !f.mayRetryResume:
		return false
	case f.thirdHost.host != "": // The VM may run on that host (P1).
		return false
	}
	return !f.to.known || f.to.hasPausedCopy()
}

// migrationEnd is what one end of a migration reports about the VM.
type migrationEnd struct {
	known  bool // the host gave a definite answer after the job ended
	has    haven.Tri
	info   haven.VMInfo
	absent []ledger.Absence // its confirmation, if it does not have the VM

	departed haven.Departures
}

// runs reports whether the VM is there and not about to leave.
func (e migrationEnd) runs() bool {
	switch {
	case e.has != haven.Yes:
		return false
	case e.info.State == haven.VMPaused: // A pause counts unless it is part of the migration.
		return e.info.StateClass() != haven.ClassMoving
	}
	return e.info.State == haven.VMRunning
}

// migratesAway reports whether the VM is there, and is being migrated to another host.
func (e migrationEnd) migratesAway() bool {
	return e.has == haven.Yes && e.info.State == haven.VMMigrating
}

// hasPausedCopy reports whether the target has a migrated copy that it does not run. A VM that a disk
// error or its guest's watchdog paused has run there, so it is the VM itself, not a copy.
func (e migrationEnd) hasPausedCopy() bool {
	if class := e.info.StateClass(); class == haven.ClassIOError || class == haven.ClassHung {
		return false
	}
	return e.paused()
}

// paused reports whether the VM is there, and is paused or still incoming.
func (e migrationEnd) paused() bool {
	return e.has == haven.Yes && (e.info.State == haven.VMPaused || e.info.State == haven.VMIncoming)
}

// stuckAtSwitchover reports whether the VM is paused for the switch-over with no job left to finish it.
// A libvirtd that restarts at that moment leaves it so on purpose, because it does not know
// whether the target runs it.
func (e migrationEnd) stuckAtSwitchover() bool {
	waits := e.paused() && e.info.Reason == "migration"
	return waits || e.resumeFailed()
}

// resumeFailed reports whether libvirt gave the migration up, and could not resume the VM at its
// source. With newer versions, the target's paused copy holds the locks on the images.
func (e migrationEnd) resumeFailed() bool {
	return e.has == haven.Yes && e.info.State == haven.VMPaused && e.info.Reason == "api-error"
}

// String describes what an end has.
func (e migrationEnd) String() string {
	if e.has == haven.No && e.info.State == "" {
		return "nothing"
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(string(e.info.State), "a process of it"), cmp.Or(e.info.Reason, "no reason given"))
}
