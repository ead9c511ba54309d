package storagebeat

import (
	"time"

	haven "github.com/haven-ha/haven"
)

// A host has one record for each writer. A new boot overwrites that of the old boot, and two machines
// with the same name overwrite each other's.

// formerRecord is the last record of a boot whose place another boot has taken. It is immutable.
type formerRecord struct {
	beat    Beat
	read    time.Time // start of the read that first showed it
	undated bool      // see View.Undated
}

// Former returns the last record of the boot that wrote here before that of Beat. Only Seen, Beat,
// Age and Undated are set.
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

// resumes takes a record that seems superseded, and reports whether its boot is still writing. One
// such record may be a late write, so that takes a second one with a higher sequence.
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
