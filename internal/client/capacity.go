package client

import "github.com/haven-ha/haven"

// Capacity says whether all VMs would find a host again if hosts failed.
type Capacity struct {
	// Failures is how many hosts may fail at once, as configured; 0: this is not
	// watched, and the rest is empty, except for Problems, Stuck and Unchecked.
	Failures int `json:"failures"`
	// Survives is yes when there is a place for every VM whichever hosts fail, and
	// unknown when not all cases were tried, or none yet.
	Survives haven.Tri `json:"survives"`
	// Survived is the most hosts, up to Failures, of which any may fail at once.
	Survived int `json:"survived"`
	// Sentence is the same in words.
	Sentence string `json:"sentence"`
	Age      Millis `json:"age_ms"` // of this answer
	// Cases is how many different sets of hosts there are, Tried how many were
	// looked at, Lost how many of these leave a VM without a host.
	Cases int `json:"cases"`
	Tried int `json:"tried"`
	Lost  int `json:"lost"`
	// Worst are the worst of the lost, the worst first; 8 at most.
	Worst []CapacityLoss `json:"worst,omitempty"`
	// Tied is how many VMs may run on their host only: they are left aside.
	Tied int `json:"tied,omitempty"`
	// Waits is how many VMs have no host already.
	Waits int `json:"waits,omitempty"`
	// Problems lists what VMs need and other hosts lack.
	Problems []FailoverProblem `json:"problems,omitempty"`
	// Stuck is the number of VMs that no other host can start.
	Stuck int `json:"stuck,omitempty"`
	// Unchecked is the number of VMs whose check on the other hosts is not finished.
	Unchecked int `json:"unchecked,omitempty"`
}

// CapacityBrief is the gist of Capacity.
type CapacityBrief struct {
	Survives haven.Tri `json:"survives"`
	Sentence string    `json:"sentence"`
}

// CapacityLoss is a set of hosts whose failure leaves VMs without a host.
type CapacityLoss struct {
	Hosts []haven.HostID `json:"hosts"`
	// MissingMiB is the memory of those that lack room.
	MissingMiB uint64 `json:"missing_mib"`
	// Proof is no-plan when no plan places all of them, plan when there is one that
	// the planner does not find, else not-known.
	Proof string `json:"proof"`
	// VMs are those left without a host, the first 20; Count is how many there are.
	VMs   []PlannedVM `json:"vms"`
	Count int         `json:"count"`
}

// PlannedVM is what a plan has for one VM.
type PlannedVM struct {
	VM        haven.VMID     `json:"vm"`
	Name      string         `json:"name"`
	Priority  haven.Priority `json:"priority"`
	MemoryMiB uint64         `json:"memory_mib"`
	From      haven.HostID   `json:"from"`
	To        haven.HostID   `json:"to,omitempty"` // empty: it finds no host
	Hold      string         `json:"hold,omitempty"`
	Why       string         `json:"why"`
	// Notes say how the VM would differ on its new host, such as an empty CD drive.
	Notes []string `json:"notes,omitempty"`
	// NoNetwork is set if one of its networks is down on that host.
	NoNetwork string `json:"no_network,omitempty"`
	// Runs is how long after the proof that its host is dead it runs again: an
	// estimate. Missing when that is not known, or when it finds no host.
	Runs *Millis `json:"runs_ms,omitempty"`
	// LockWait is the part of Runs that it waits for the dead host's locks.
	LockWait Millis `json:"lock_wait_ms,omitempty"`
	// Recovers says whether it would run again without an operator.
	Recovers haven.Tri `json:"recovers"`
	// HeldBy is the hold that would keep it from being started at all, and HeldWhy the cause.
	HeldBy  string `json:"held_by,omitempty"`
	HeldWhy string `json:"held_why,omitempty"`
}

// FailurePlan is what would happen if hosts failed now. All times are estimates.
type FailurePlan struct {
	Hosts []haven.HostID `json:"hosts"`
	VMs   []PlannedVM    `json:"vms"`
	// Cause is how the hosts fail: hung, power-lost or mains-lost.
	Cause string `json:"cause,omitempty"`
	// Hold is set if a hold would keep every VM down, and Problem then has its cause and fix.
	Hold    string            `json:"hold,omitempty"`
	Problem *ReadinessProblem `json:"problem,omitempty"`
	// Proof is the first proof, if there would be one, and Proved its time from the failure.
	Proof  haven.ProofKind `json:"proof,omitempty"`
	Proved Millis          `json:"proved_ms,omitempty"`
	// Left is how many of them would find no host, and MissingMiB the memory of those
	// that lack room.
	Left       int    `json:"left"`
	MissingMiB uint64 `json:"missing_mib"`
	// OffProved is how long it takes to prove a host dead that lost its power, and
	// Fenced how long for one that must be powered off first.
	OffProved Millis `json:"off_proved_ms"`
	Fenced    Millis `json:"fenced_ms"`
	// Unproved are the hosts for which no proof would come.
	Unproved []haven.HostID `json:"unproved,omitempty"`
	// NoMajority says in words that the voters that are left could have no master, if
	// that is so. Nothing of the plan would be carried out then.
	NoMajority string `json:"no_majority,omitempty"`
	// Start is how long one start takes: the median of Measured starts, or a guess
	// when that is 0.
	Start    Millis `json:"start_ms"`
	Measured int    `json:"measured"`
	// All is how long after the proof the last VM runs that finds a host.
	All Millis `json:"all_ms"`
	// Locks are the waits for the failed hosts' locks. The times above include those that are known.
	Locks []LockWait `json:"locks,omitempty"`
	// Locked is how many of Left cannot start because locks on their disks do not end in time.
	Locked int `json:"locked,omitempty"`
}
