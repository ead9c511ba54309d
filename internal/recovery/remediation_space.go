package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// blindResumeDelay is the time between further resumes of a VM that keeps running out of space although its storage is
// not measured as full, as with a quota or a thin pool.
const blindResumeDelay = 10 * time.Minute

// ioPause is what this master has seen of a VM's present pause after an I/O error. It is zero for any other VM.
type ioPause struct {
	seenAt time.Time // when this master first saw it, or last had the VM resumed
	// forSpace is set if the cause is, or may be, lack of space. Whatever its policy, such a VM is resumed, because a
	// restart would lose its memory and find the same storage.
	forSpace bool
	// isFull and wasFull say whether its storage is measured as full now, and at any time since seenAt.
	isFull, wasFull bool
}

// observePause updates and returns what is known about a VM's pause.
func (rm *remediator) observePause(vm *ledger.VM, info haven.VMInfo) ioPause {
	if info.StateClass() != haven.ClassIOError {
		delete(rm.pauses, vm.ID)
		return ioPause{}
	}
	pause, known := rm.pauses[vm.ID]
	if !known {
		pause.seenAt = rm.now
	}
	pause.isFull = rm.in.Hosts[vm.Owner].SpaceShortages.leaveNoRoomFor(vm, info)
	pause.wasFull = pause.wasFull || pause.isFull
	pause.forSpace = pause.wasFull || info.FullDisk != ""
	rm.pauses[vm.ID] = pause
	return pause
}

// wait returns how long a remediation must wait for the VM's storage to be measured, or to have space. n counts the
// same remediations in the last hour, and last is when the latest one ended.
func (p ioPause) wait(now time.Time, do ledger.RemediationAction, n int, last time.Time) time.Duration {
	switch {
	case p.seenAt.IsZero(), do == ledger.RemediationResume && !p.forSpace:
		return 0
	case p.isFull:
		return remediationRetry
	case p.wasFull:
		return 0
	case p.forSpace && n >= remediationsPerHour:
		return blindResumeDelay - now.Sub(last)
	}
	return ioErrorPatience - now.Sub(p.seenAt)
}
