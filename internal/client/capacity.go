package client

import "github.com/haven-ha/haven"

// Capacity reports whether the remaining hosts could run all VMs after host failures.
type Capacity struct {
	// Failures is the configured number of simultaneous host failures. If it is 0, the check is off, and
	// only Problems, Stuck and Unchecked are filled in.
	Failures int `json:"failures"`
	// Survives is yes if every VM can be placed whichever hosts fail. It is unknown if not all
	// combinations have been tried.
	Survives haven.Tri `json:"survives"`
	// Survived is the largest number of arbitrary host failures that the cluster tolerates, up to Failures.
	Survived int `json:"survived"`
	// Sentence summarises the result.
	Sentence string `json:"sentence"`
	Age      Millis `json:"age_ms"` // of this answer
	// Cases is the number of combinations of failed hosts. Tried counts those that were evaluated, and
	// Lost those that leave a VM without a host.
	Cases int `json:"cases"`
	Tried int `json:"tried"`
	Lost  int `json:"lost"`
	// Worst lists up to 8 of the lost cases, worst first.
	Worst []CapacityLoss `json:"worst,omitempty"`
	// Tied counts the VMs that can run only on their current host. The check ignores them.
	Tied int `json:"tied,omitempty"`
	// Waits counts the VMs that are already waiting for a host.
	Waits int `json:"waits,omitempty"`
	// Problems lists what VMs need and other hosts lack.
	Problems []FailoverProblem `json:"problems,omitempty"`
	// Stuck is the number of VMs that no other host can start.
	Stuck int `json:"stuck,omitempty"`
	// Unchecked is the number of VMs whose check on the other hosts is not finished.
	Unchecked int `json:"unchecked,omitempty"`
}

// PathMemory is where Memory is read.
const PathMemory = "/v1/capacity/memory"

// Memory says how much of the cluster's memory is used, and how much is left.
type Memory struct {
	// TotalMiB is the memory of the hosts that report, and UsedMiB the part of it that is committed to VMs.
	TotalMiB uint64 `json:"total_mib"`
	UsedMiB  uint64 `json:"used_mib"`
	// FreeMiB is what Haven may give to more VMs, on the hosts that accept them. It includes the reserve.
	FreeMiB uint64 `json:"free_mib"`
	// Failures is the configured number of simultaneous host failures. ReserveMiB is the most that VMs would need on
	// other hosts after so many. ReserveFor names the hosts on which those VMs run.
	Failures   int            `json:"failures"`
	ReserveMiB uint64         `json:"reserve_mib"`
	ReserveFor []haven.HostID `json:"reserve_for,omitempty"`
	// LargestVMMiB is the largest new VM that finds a host and passes the admission check, rounded down to whole GiB.
	LargestVMMiB uint64 `json:"largest_vm_mib"`
}

// CapacityBrief is a summary of Capacity.
type CapacityBrief struct {
	Survives haven.Tri `json:"survives"`
	Sentence string    `json:"sentence"`
}

// CapacityLoss is a set of hosts whose failure leaves VMs without a host.
type CapacityLoss struct {
	Hosts []haven.HostID `json:"hosts"`
	// MissingMiB is the total memory of the VMs that do not fit.
	MissingMiB uint64 `json:"missing_mib"`
	// Proof is no-plan if no placement of all VMs exists, plan if one exists that the planner does not
	// find, and otherwise not-known.
	Proof string `json:"proof"`
	// VMs lists the first 20 VMs that are left without a host, and Count is their total number.
	VMs   []PlannedVM `json:"vms"`
	Count int         `json:"count"`
}

// PlannedVM is the planned failover of one VM.
type PlannedVM struct {
	VM        haven.VMID     `json:"vm"`
	Name      string         `json:"name"`
	Priority  haven.Priority `json:"priority"`
	MemoryMiB uint64         `json:"memory_mib"`
	From      haven.HostID   `json:"from"`
	To        haven.HostID   `json:"to,omitempty"` // empty if no host can take the VM
	Hold      string         `json:"hold,omitempty"`
	Why       string         `json:"why"`
	// Notes say how the VM would differ on its new host, such as an empty CD drive.
	Notes []string `json:"notes,omitempty"`
	// NoNetwork is set if one of its networks is down on that host.
	NoNetwork string `json:"no_network,omitempty"`
	// Runs is the estimated time from when the host is confirmed off until the VM runs again. It is nil if
	// unknown, or if no host can take the VM.
	Runs *Millis `json:"runs_ms,omitempty"`
	// LockWait is the part of Runs that it waits for the dead host's locks.
	LockWait Millis `json:"lock_wait_ms,omitempty"`
	// Recovers says whether it would run again without an operator.
	Recovers haven.Tri `json:"recovers"`
	// HeldBy is the hold that would keep it from being started at all, and HeldWhy the cause. If Recovers is unknown,
	// HeldWhy says why.
	HeldBy  string `json:"held_by,omitempty"`
	HeldWhy string `json:"held_why,omitempty"`
}

// FailurePlan is what would happen if hosts failed now. All times are estimates.
type FailurePlan struct {
	Hosts []haven.HostID `json:"hosts"`
	VMs   []PlannedVM    `json:"vms"`
	// Cause is how the hosts fail: hung, power-lost or mains-lost.
	Cause string `json:"cause,omitempty"`
	// Outcome is as in the what-if for the same failure. Summary says it in a sentence that names the cause.
	Outcome Outcome `json:"outcome,omitempty"`
	Summary string  `json:"summary,omitempty"`
	// Hold is set if a hold would keep every VM down, and Problem then has its cause and fix.
	Hold    string            `json:"hold,omitempty"`
	Problem *ReadinessProblem `json:"problem,omitempty"`
	// Proof is how the hosts would first be confirmed off, if at all, and Proved how long after the failure.
	Proof  haven.ProofKind `json:"proof,omitempty"`
	Proved Millis          `json:"proved_ms,omitempty"`
	// Left counts the VMs that no host could take. MissingMiB is the total memory of those that do not fit.
	Left       int    `json:"left"`
	MissingMiB uint64 `json:"missing_mib"`
	// OffProved is the time needed to confirm a host off that has lost power, and Fenced the time for a
	// host that must be powered off first.
	OffProved Millis `json:"off_proved_ms"`
	Fenced    Millis `json:"fenced_ms"`
	// Unproved lists the hosts that could not be confirmed off.
	Unproved []haven.HostID `json:"unproved,omitempty"`
	// NoMajority is an explanation that is set if the remaining voters could not elect a master. None of
	// the plan would then be carried out.
	NoMajority string `json:"no_majority,omitempty"`
	// Start is how long one start takes: the median of Measured starts, or a guess
	// when that is 0.
	Start    Millis `json:"start_ms"`
	Measured int    `json:"measured"`
	// All is the time from the proof until the last placed VM runs.
	All Millis `json:"all_ms"`
	// Locks are the waits for the failed hosts' locks. The times above include those that are known.
	Locks []LockWait `json:"locks,omitempty"`
	// Locked is how many of Left cannot start because locks on their disks do not end in time.
	Locked int `json:"locked,omitempty"`
}
