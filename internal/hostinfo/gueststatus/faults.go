package gueststatus

import (
	"time"

	"github.com/haven-ha/haven"
)

// How many samples in a row must show a fault, and how many without knowledge make an observation outdated.
const (
	hangSamples     = 3
	detachedSamples = 2
	staleSamples    = 3
)

// streak counts the samples in a row that show a fault. A few that show nothing do not interrupt it.
type streak struct {
	faults  int
	unknown int // since the last sample that showed something
	// pending is set from the first sample with a fault, even if that has not counted.
	pending bool
}

// add records whether a sample shows that all is well. A fault extends the streak only if counts is set.
func (s *streak) add(well haven.Tri, counts bool) {
	switch well {
	case haven.Yes:
		*s = streak{}
	case haven.No:
		s.unknown = 0
		s.pending = true
		if counts {
			s.faults++
		}
	case haven.Unknown:
		s.unknown++
		if s.unknown >= staleSamples {
			*s = streak{}
		}
	}
}

// A reset loop is loopResets resets with at most loopPause between them. An update or an installation has fewer
// reboots, or longer times between them. The loop has ended after loopCalm without a reset.
const (
	loopResets = 5
	loopPause  = 3 * time.Minute
	loopCalm   = 5 * time.Minute
)

// rebootWithin is how long a guest may take to reset after an operator has asked it to reboot.
const rebootWithin = 5 * time.Minute

// resetLoop finds out whether a guest keeps resetting.
type resetLoop struct {
	count int
	calm  time.Duration // since the last reset
	// excused is for how much longer the next reset is an operator's reboot, and does not count.
	excused time.Duration
}

// add records a sample. Several resets in it count as one, because some firmware resets a second time in each reboot.
func (l *resetLoop) add(resets int, elapsed time.Duration) {
	l.calm += elapsed
	if l.calm >= loopCalm || (l.calm > loopPause && !l.loops()) {
		l.count = 0
	}
	switch {
	case resets == 0:
		l.excused = max(0, l.excused-elapsed)
	case l.excused > 0:
		l.excused = 0
	default:
		l.count++
		l.calm = 0
	}
}

func (l *resetLoop) loops() bool { return l.count >= loopResets }
