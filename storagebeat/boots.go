package storagebeat

import (
	"time"

	haven "github.com/haven-ha/haven"
)

// A store has only one record for each host and writer, so the first heartbeat after a
// reboot overwrites the last one of the previous boot. Two machines with the same host name
// also overwrite each other's record. This file remembers the overwritten record, and
// detects when its writer is still running.

// previousBootRecord is the last heartbeat of a boot before another boot overwrote it. It is immutable.
type previousBootRecord struct {
	heartbeat   Heartbeat
	firstReadAt time.Time // start of the read that first showed it
	undated     bool      // see View.Undated
}

// Former returns the last heartbeat of the boot that wrote this record before Heartbeat.Boot did.
// Only Seen, Heartbeat, Age and Undated are set. The result is zero if no such boot was seen.
func (v *View) Former() View {
	if v.previousBoot == nil {
		return View{}
	}
	return View{Seen: true, Heartbeat: v.previousBoot.heartbeat, Age: v.previousBootAge, Undated: v.previousBoot.undated}
}

// OfBoot returns this view or [View.Former], whichever has a record of the boot. If neither has, the
// result is not Seen.
func (v *View) OfBoot(boot haven.BootID) View {
	switch {
	case v.Seen && v.Heartbeat.Boot == boot:
		return *v
	case v.previousBoot != nil && v.previousBoot.heartbeat.Boot == boot:
		return v.Former()
	}
	return View{}
}

// Writing reports whether the record was new when it was read, and does not announce a stop. Its
// writer was then running about Age ago.
func (v *View) Writing() bool { return v.Seen && !v.Undated && v.Heartbeat.Left == haven.LeaveNone }

// oldBootStillWrites notes b, a record that seems to come from a superseded boot, and reports whether
// that boot is in fact still writing. A single record may be a delayed write, so the result
// is true only for a further record with a higher sequence number.
func (tr *heartbeatState) oldBootStillWrites(b Heartbeat, start time.Time) bool {
	if b.Boot == tr.heartbeat.Boot {
		return false
	}
	if f := tr.previousBoot; f != nil && f.heartbeat.processRunID() == b.processRunID() && b.Sequence > f.heartbeat.Sequence {
		tr.previousBoot = &previousBootRecord{heartbeat: b, firstReadAt: start}
	}
	if b.processRunID() != tr.otherBootRun {
		tr.otherBootRun, tr.otherBootSequence = b.processRunID(), b.Sequence
	}
	return b.Sequence > tr.otherBootSequence
}
