package peer

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// KernelParts is the latest reading of the parts that a host's kernel reports.
type KernelParts struct {
	// Age is the time from the end of the reading to the report.
	Age   client.Millis `json:"age_ms"`
	Parts []haven.Part  `json:"parts,omitempty"`
}

// Readings dates the reading by the time at which its report was received. It returns false if k is nil.
func (k *KernelParts) Readings(received time.Time) (haven.PartReadings, bool) {
	if k == nil {
		return haven.PartReadings{}, false
	}
	return haven.PartReadings{At: received.Add(-k.Age.Duration()), Parts: k.Parts}, true
}
