package storagewatch

import (
	"time"

	"github.com/haven-ha/haven/storagebeat"
)

// Space is the size of a file system and its free part. It is zero for a block device.
type Space = storagebeat.Space

const (
	// A shortage begins below lowPercent of free space, and ends at enoughPercent.
	lowPercent    = 10
	enoughPercent = 12
	// leastUseful is the free space that lets a guest continue. A small file system needs only a hundredth of its size.
	leastUseful = 256 << 20
)

// Shortage describes a file system that is nearly full. It is zero for any other.
type Shortage struct {
	Space
	Since time.Time `json:"since"` // by the clock of the host that measured it
}

// Exists reports whether space is short.
func (s Shortage) Exists() bool { return s.Total > 0 }

// Full reports whether a guest that was paused for lack of space would be paused again at once.
func (s Shortage) Full() bool { return s.Free < min(leastUseful, s.Total/100) }

// PercentUsed returns how full the file system is. It is valid only if the shortage exists.
func (s Shortage) PercentUsed() int { return int((s.Total - min(s.Free, s.Total)) * 100 / s.Total) }

// after returns the shortage that follows from a new measurement.
func (s Shortage) after(space Space, now time.Time) Shortage {
	switch {
	case s.Exists() && space.Free < space.Total/100*enoughPercent:
		return Shortage{Space: space, Since: s.Since}
	case space.Free < space.Total/100*lowPercent:
		return Shortage{Space: space, Since: now}
	}
	return Shortage{}
}
