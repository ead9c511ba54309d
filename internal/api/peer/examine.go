package peer

import (
	"github.com/haven-ha/haven"
)

// MaxExamineBytes is the size limit of an ExamineRequest or a NeedsRequest.
const MaxExamineBytes = 1 << 20

// ExamineRequest asks a host whether it can read the disks of VMs that may be placed on it. Only
// the master may send it.
type ExamineRequest struct {
	Disks []string   `json:"disks"`
	Term  haven.Term `json:"term"`
}

// ExamineAnswer reports for each disk whether it is readable. No means that the storage returned an
// error; a timeout is unknown.
type ExamineAnswer struct {
	Readable []haven.Tri `json:"readable"`
	Why      string      `json:"why,omitempty"` // about the first that cannot be read, or did not answer
}
