package client

import "github.com/haven-ha/haven"

// Drill is the failure of a host, played through without touching it.
type Drill struct {
	Host haven.HostID `json:"host"`
	By   haven.HostID `json:"by"` // the master that played it
	// Election is how long the election of a new master takes, if Host is the master.
	Election Millis `json:"election_ms,omitempty"`
	// Asked is what was really asked, read-only, and how long each answer took.
	Asked []DrillProbe `json:"asked"`
	// Walks are the ways on which it goes: power-lost, when the host's devices would
	// say that it is off, and hung, when it must be powered off first.
	Walks []DrillWalk `json:"walks"`
	// Locks are the waits for the host's locks. The walks include those that are known.
	Locks []LockWait `json:"locks,omitempty"`
}

// DrillProbe is one question that a failure leads to, as it is answered now.
type DrillProbe struct {
	What   string `json:"what"`         // master, neighbour, store, power, inventory, disks or platform
	Of     string `json:"of,omitempty"` // who or what was asked
	OK     bool   `json:"ok"`           // it would do what it is needed for
	Answer string `json:"answer"`
	Took   Millis `json:"took_ms"`
}

// DrillWalk is how it would go from one cause. All times are since the failure.
type DrillWalk struct {
	Cause string      `json:"cause"`
	Steps []DrillStep `json:"steps"`
	VMs   []DrillVM   `json:"vms"`
	// Held is what would hold the recovery; empty when it goes through.
	Held []string `json:"held,omitempty"`
	// Total is when the last VM that finds a host runs again, and Slowest the step that
	// takes most of it.
	Total   Millis `json:"total_ms"`
	Slowest string `json:"slowest,omitempty"`
	// ElectionAdds is how much of Total is owed to the election; detection goes on during it.
	ElectionAdds Millis `json:"election_adds_ms,omitempty"`
	// Title names the cause, Summary says how it would end, and Fix what an operator would have to do.
	// HeldText is Held in plain words. An older agent omits them.
	Title    string   `json:"title,omitempty"`
	Summary  string   `json:"summary,omitempty"`
	Fix      string   `json:"fix,omitempty"`
	HeldText []string `json:"held_text,omitempty"`
}

// DrillStep is one line of the incident that there would be.
type DrillStep struct {
	After Millis `json:"after_ms"`
	Took  Millis `json:"took_ms"` // since the step before
	What  string `json:"what"`
	Text  string `json:"text,omitempty"` // repeats What
}

// DrillVM is what would become of one VM.
type DrillVM struct {
	VM   haven.VMID   `json:"vm"`
	Name string       `json:"name"`
	To   haven.HostID `json:"to,omitempty"` // empty: it waits, and Hold says why
	Runs Millis       `json:"runs_ms,omitempty"`
	Hold string       `json:"hold,omitempty"`
	Text string       `json:"text,omitempty"` // Hold in plain words
	// RecoveredBy is the cloud manager that would recover it, on a host of its own choice.
	RecoveredBy haven.Manager `json:"recovered_by,omitempty"`
	// Why and Notes are as in the plan for the same failure.
	Why   string   `json:"why,omitempty"`
	Notes []string `json:"notes,omitempty"`
}
