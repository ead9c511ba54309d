package peer

import (
	"github.com/haven-ha/haven"
)

// PathExamine is where a host is asked whether it can read disks.
const PathExamine = "/v1/agent/examine"

// MaxExamineBytes is the limit of that question.
const MaxExamineBytes = 1 << 20

// ExamineRequest asks a host whether it can read disks of VMs that it may be
// given. Only the master may ask.
type ExamineRequest struct {
	Disks []string   `json:"disks"`
	Term  haven.Term `json:"term"`
}

// ExamineAnswer says of each disk whether it can be read. No is the storage's own
// word; a disk that did not answer in time is unknown.
type ExamineAnswer struct {
	Readable []haven.Tri `json:"readable"`
	Why      string      `json:"why,omitempty"` // about the first that cannot be read, or did not answer
}
