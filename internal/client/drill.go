package client

import "github.com/haven-ha/haven"

// Drill is the result of a simulated host failure. The host itself is not affected.
type Drill struct {
	Host haven.HostID `json:"host"`
	By   haven.HostID `json:"by"` // the master that ran the drill
	// Election is how long the election of a new master takes, if Host is the master.
	Election Millis `json:"election_ms,omitempty"`
	// Asked lists the read-only probes that the drill really performed.
	Asked []DrillProbe `json:"asked"`
	// Walks are the simulated scenarios: power-lost, in which the fence devices report the host off, and
	// hung, in which it must be powered off first.
	Walks []DrillWalk `json:"walks"`
	// Locks are the waits for the host's locks. The walks include those that are known.
	Locks []LockWait `json:"locks,omitempty"`
}

// DrillProbe is the current result of one query that a real failover would make.
type DrillProbe struct {
	What   string `json:"what"`         // master, neighbour, store, power, inventory or platform
	Of     string `json:"of,omitempty"` // the target of the probe
	OK     bool   `json:"ok"`           // whether it would work in a failover
	Answer string `json:"answer"`
	Took   Millis `json:"took_ms"`
}

// DrillWalk is the simulated failover for one cause of failure. All times count from the failure.
type DrillWalk struct {
	Cause string      `json:"cause"`
	Steps []DrillStep `json:"steps"`
	VMs   []DrillVM   `json:"vms"`
	// Outcome is as in the what-if for the same failure.
	Outcome Outcome `json:"outcome,omitempty"`
	// Held lists the holds that would pause the recovery, if any.
	Held []string `json:"held,omitempty"`
	// Total is the time until the last placed VM runs again. Slowest names the longest step.
	Total   Millis `json:"total_ms"`
	Slowest string `json:"slowest,omitempty"`
	// ElectionAdds is the part of Total that the election adds. Detection continues during the election.
	ElectionAdds Millis `json:"election_adds_ms,omitempty"`
	// Title names the cause, Summary says how it would end, and Fix what an operator would have to do.
	// HeldText is Held in plain words.
	Title    string   `json:"title,omitempty"`
	Summary  string   `json:"summary,omitempty"`
	Fix      string   `json:"fix,omitempty"`
	HeldText []string `json:"held_text,omitempty"`
}

// DrillStep is one entry in the simulated incident's timeline.
type DrillStep struct {
	After Millis `json:"after_ms"`
	Took  Millis `json:"took_ms"` // since the step before
	What  string `json:"what"`
	Text  string `json:"text,omitempty"` // repeats What
}

// DrillVM is the simulated outcome for one VM.
type DrillVM struct {
	VM   haven.VMID   `json:"vm"`
	Name string       `json:"name"`
	To   haven.HostID `json:"to,omitempty"` // empty if the VM would wait; see Hold
	Runs Millis       `json:"runs_ms,omitempty"`
	Hold string       `json:"hold,omitempty"`
	Text string       `json:"text,omitempty"` // Hold in plain words, or why the outcome is uncertain
	// Unprotected is set if the VM is not meant to restart, and Uncertain if it is not known whether it would.
	Unprotected bool `json:"unprotected,omitempty"`
	Uncertain   bool `json:"uncertain,omitempty"`
	// RecoveredBy is the cloud manager that would recover it, on a host of its own choice.
	RecoveredBy haven.Manager `json:"recovered_by,omitempty"`
	// Why and Notes are as in the plan for the same failure.
	Why   string   `json:"why,omitempty"`
	Notes []string `json:"notes,omitempty"`
}
