package storagebeat

import (
	"time"

	haven "github.com/haven-ha/haven"
)

// A store has only one record for each host and writer, so the first heartbeat after a
// reboot overwrites the last one of the previous boot. Two machines with the same host name
// also overwrite each other's record. This file remembers the overwritten record, and
// detects when its writer is still running.

// formerRecord is the last heartbeat of a boot before another boot overwrote it. It is immutable.
type formerRecord struct {
	beat    Beat
	read    time.Time // start of the read that first showed it
	undated bool      // see View.Undated
}

// Former returns the last heartbeat of the boot that wrote this record before Beat.Boot did.
// Only Seen, Beat, Age and Undated are set. The result is zero if no such boot was seen.
func (v *View) Former() View {
	if v.former == nil {
		return View{}
	}
	return View{Seen: true, Beat: v.former.beat, Age: v.formerAge, Undated: v.former.undated}
}

// OfBoot returns this view or [View.Former], whichever has a record of the boot. If neither has, the
// result is not Seen.
func (v *View) OfBoot(boot haven.BootID) View {
	switch {
	case v.Seen && v.Beat.Boot == boot:
		return *v
	case v.former != nil && v.former.beat.Boot == boot:
		return v.Former()
	}
	return View{}
}

// Writing reports whether the record was new when it was read, and does not announce a stop. Its
// writer was then running about Age ago.
func (v *View) Writing() bool { return v.Seen && !v.Undated && v.Beat.Left == haven.LeaveNone }

// resumes notes b, a record that seems to come from a superseded boot, and reports whether
// that boot is in fact still writing. A single record may be a delayed write, so the result
// is true only for a further record with a higher sequence number.
func (tr *track) resumes(b Beat, start time.Time) bool {
	if b.Boot == tr.beat.Boot {
		return false
	}
	if f := tr.former; f != nil && f.beat.run() == b.run() && b.Sequence > f.beat.Sequence {
		tr.former = &formerRecord{beat: b, read: start}
	}
	if b.run() != tr.rival {
		tr.rival, tr.rivalSequence = b.run(), b.Sequence
	}
	return b.Sequence > tr.rivalSequence
}
