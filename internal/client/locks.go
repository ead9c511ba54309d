package client

import "github.com/haven-ha/haven"

// LockEnd says what ends the locks of a dead host on some storage.
type LockEnd string

// The ways in which such locks end.
const (
	LockEndNone    LockEnd = "none"    // other hosts never see them
	LockEndLease   LockEnd = "lease"   // the storage drops them after a known time
	LockEndRelease LockEnd = "release" // Haven releases them after the proof
	LockEndNever   LockEnd = "never"   // they stay until the host boots again
	LockEndUnknown LockEnd = "unknown"
)

// LockWait is how long the locks of a dead host keep its VMs from starting elsewhere,
// for one mount or lock manager.
type LockWait struct {
	Host haven.HostID `json:"host"`
	// Place is the mount point, or "sanlock". It is empty when the mounts are not known.
	Place string `json:"place,omitempty"`
	// Type is the file system's type, as in the mount table.
	Type string  `json:"type,omitempty"`
	End  LockEnd `json:"end"`
	// Wait is the longest wait that is expected, when End is lease or release.
	Wait Millis `json:"wait_ms,omitempty"`
	// UnreleasedEnd and UnreleasedWait replace End and Wait if Haven does not release the locks. Only the master knows them.
	UnreleasedEnd  LockEnd `json:"-"`
	UnreleasedWait Millis  `json:"-"`
	// DependsOnMaster is set with LockEndNever if the locks could be released, but only if the right host became the master.
	DependsOnMaster bool `json:"-"`
	// Sentence states the wait and its cause; Advice says how to shorten it.
	Sentence string `json:"sentence"`
	Advice   string `json:"advice,omitempty"`
	// ReleaseProblem is set if a release should end the wait, but needs attention. Sentence says why.
	ReleaseProblem bool `json:"release_problem,omitempty"`
	// VMs are the VMs with disks there.
	VMs []haven.VMID `json:"vms,omitempty"`
}
