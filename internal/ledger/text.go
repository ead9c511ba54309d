package ledger

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Text that a command writes into the state is part of the fingerprint, so every agent must write
// the same bytes. Rewording it needs a new level, and it must not come from another package's
// tables. This file has the sentences that differ between levels.

// sentence names one of these sentences.
type sentence int

const (
	textBootRegistered sentence = iota
	textRebooted
	textFenceBegun
	textFenceEnded
	textPowerOnBegun
	textPowerOnEnded
	textClosed
	textNotFollowed
	textCrashed
	textRemediated
	textNeverArrived
	textStartFailed
	textDisksLocked
	textRetried
	textOnlyInBackup
)

// sentences is never modified.
var sentences = [...]struct{ old, plain string }{
	textBootRegistered: {"boot %s registered", "it rebooted and rejoined (boot %.8s)"},
	textRebooted:       {"host came back with a new boot: the old one is over", "it rebooted and rejoined"},
	textFenceBegun:     {"power-off decided", "fencing started"},
	textFenceEnded:     {"power-off over: %s", "fencing ended: %s"},
	textPowerOnBegun:   {"power-on decided: it is proved off, and its VMs are handed over", "powering it on again: it is confirmed off and its VMs are reassigned"},
	textPowerOnEnded:   {"power-on over: %s", "powered on: %s"},
	textClosed:         {"closed: %s", "incident closed: %s"},
	textNotFollowed:    {"not followed: the ledger was restored", "outcome unknown: the ledger was restored"},
	textCrashed:        {"ended by itself: %s", "stopped unexpectedly: %s"},
	textRemediated:     {"stopped in trouble: %s", "stopped by remediation: %s"},
	textNeverArrived:   {"its host died, and it did not arrive", "its host failed before it arrived"},
	textStartFailed:    {"%s on %s: %s", "start %s on %s: %s"},
	textDisksLocked:    {"another process holds a lock on its disks, says %s: %s", "its disks are locked by another process, according to %s: %s"},
	textRetried:        {"%s has %s tried again", "%s asked to retry %s"},
	textOnlyInBackup: {
		"the restored copy has it, and the ledger before did not: it may have been unprotected or undefined since, and its old host may start it",
		"it exists only in the restored backup: it may have been unprotected or undefined since, and its old host may start it",
	},
}

// text returns a sentence in the form of the ledger's level.
func (s *State) text(id sentence, args ...any) string {
	if s.Level < rewordedTextLevel {
		return fmt.Sprintf(sentences[id].old, args...)
	}
	return fmt.Sprintf(sentences[id].plain, args...)
}

// holdEndedText returns the time line's entry for the end of a hold. lasted is 0 if it is not known.
func (s *State) holdEndedText(reason string, lasted time.Duration) string {
	switch {
	case s.Level < rewordedTextLevel && lasted == 0:
		return "no longer held, " + reason
	case s.Level < rewordedTextLevel:
		return fmt.Sprintf("no longer held, %s: after %s", reason, lasted.Round(time.Millisecond))
	case lasted < time.Second:
		return fmt.Sprintf("hold ended (was: %s)", reason)
	}
	return fmt.Sprintf("hold ended after %d s (was: %s)", lasted/time.Second, reason)
}

// Below rewordedTextLevel, the audit log also stores the text of a rejection. These are the formats that
// have been reworded since.
const (
	oldRejected = "command rejected by the ledger"

	oldAlreadyDead          = "boot %s of host %s is proved dead already"
	oldAlreadyThere         = "VM %s is on %s already"
	oldAnonymousAction      = "an act without a name or a time"
	oldBeingRetried         = "VM %s is to be tried anew, whatever failed before"
	oldBootDead             = "boot %s of host %s is proved dead (%s)"
	oldChecksumLevel        = "a roll of hosts came with level %d, in force is %d"
	oldConfirmFirst         = "host %s is not proved dead: 'haven fence confirm %s' when it is off for good"
	oldEpochChanged         = "VM %s is at epoch %d, not %d"
	oldHasProof             = "incident %s has its proof already"
	oldHostDead             = "boot %s of host %s is proved dead"
	oldHostOff              = "boot %s of host %s shut down and is proved off"
	oldIncidentOpen         = "incident %s about host %s is not over: its VMs go first"
	oldLevel                = "it came with level %d, in force is %d"
	oldMaintenanceAction    = "%q is nothing that is done with the VMs of a host in maintenance"
	oldNoAction             = "an act that does not say what it is"
	oldNoHypervisor         = "host %s is not registered, or a witness"
	oldNoNewHost            = "VMs of host %s have not found another one yet: %s"
	oldNoRelease            = "host %s does not wait for a release from incident %q"
	oldNoRemediation        = "%q is no treatment"
	oldNoWitness            = "host %s may have VMs until it boots anew: it cannot be a witness now"
	oldNotConfirmedGone     = "VM %s was on %s, which has not said itself that it does not have it any more"
	oldNotDead              = "host %s is not proved dead"
	oldNotRegistered        = "host %s is not registered"
	oldNotReported          = "host %s has not spoken since the ledger was restored, and may run VMs: 'haven host release %s' when it runs none"
	oldNotRunning           = "VM %s does not run: it is %s, desired %s"
	oldNotStopped           = "VM %s is not one that its user stopped"
	oldNotWaiting           = "VM %s is %s, epoch %d: it does not wait for a start at epoch %d"
	oldOverrideLimit        = "something is said of %d VMs, the limit"
	oldRebootedOrDead       = "host %s is not in boot %s any more, or proved dead"
	oldRebootedOrNotDead    = "host %s is not in boot %s any more, or not proved dead"
	oldRemediationNotLatest = "remedy %d is not the latest of VM %s"
	oldRemediationOrder     = "remedy %d of VM %s does not follow on remedy %d"
	oldRemediationTerm      = "remedy of term %s in a log entry of term %d.%d"
	oldStaleCopies          = "host %s may still run %d stale copies of VMs; start havend and libvirtd there, reboot it, or power it off and run 'haven fence confirm %s'"
	oldStartThere           = "host %s, where VM %s was stopped, is not proved off: start it there, with 'virsh start'"
	oldStillFencing         = "a fence attempt of incident %s is not over"
	oldStoppedVMs           = "VMs that their users stopped are on host %s, and would be forgotten with their definitions: %s"
	oldTokenExists          = "there is a token %s already: 'haven token revoke %s' ends it"
	oldTokenInvalid         = "token %s: nobody is named who made it, or it is over when it begins"
	oldTokenName            = "%q is no name for a token: want up to 64 letters, digits and ._@- between them"
	oldUnknownAction        = "%q is no act that is recorded"
	oldUnprotectedLevel     = "passengers came with level %d, in force is %d"
	oldWatchdogStore        = "a watchdog without a store whose beats show life"
)

// rejectionText returns what the audit log stores for a rejection. From rewordedTextLevel on that is
// nothing: the master adds the reason with EndAct, so that it can be reworded freely.
func (s *State) rejectionText(err error) string {
	if s.Level >= rewordedTextLevel {
		return ""
	}
	if r, ok := errors.AsType[rejection](err); ok {
		return strings.Replace(err.Error(), r.Error(), oldRejected+": "+r.old, 1)
	}
	return err.Error()
}
