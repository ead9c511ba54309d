package client

import "github.com/haven-ha/haven"

// PathMap is where the whole cluster is read in one compact answer.
const PathMap = "/v1/map"

// Map lists every host with its VMs and its paths, the ways in which the host is observed or fenced.
// It contains no elapsed times, so it changes only when the cluster does.
type Map struct {
	Master haven.HostID `json:"master,omitempty"`
	// Stale means that the master was not reached, so the answer may be old.
	Stale  bool     `json:"stale,omitempty"`
	Stores []string `json:"stores"`
	// Hosts are sorted by zone, then by name.
	Hosts []MapHost `json:"hosts"`
}

// HostState is a host's condition in one word.
type HostState string

// The conditions of a host.
const (
	HostUp       HostState = "up"
	HostSuspect  HostState = "suspect"  // silent, and being checked
	HostDegraded HostState = "degraded" // alive, but a path is lost
	HostDown     HostState = "down"     // failed, and not confirmed off
	HostOff      HostState = "off"      // confirmed off
	HostOnAgain  HostState = "on-again" // it went down, is on again, and has not rejoined
	HostStopped  HostState = "stopped"  // the agent or the host was stopped on purpose
	HostUnknown  HostState = "unknown"
)

// MapHost is one host of the map.
type MapHost struct {
	Host        haven.HostID     `json:"host"`
	Zone        string           `json:"zone,omitempty"`
	Role        haven.Role       `json:"role"`
	Vote        string           `json:"vote,omitempty"` // master or voter
	State       HostState        `json:"state"`
	Verdict     haven.Verdict    `json:"verdict"`
	Incident    haven.IncidentID `json:"incident,omitempty"`
	Hold        string           `json:"hold,omitempty"` // the reason only
	Maintenance bool             `json:"maintenance,omitempty"`
	// NoNewVMs is set while it is fenced and not released, cut off from storage or being removed.
	NoNewVMs bool `json:"no_new_vms,omitempty"`
	// Hardware is set only if it is degraded or failing.
	Hardware HardwareState `json:"hardware,omitempty"`
	// Moved counts the VMs that were restarted on other hosts because of its present failure.
	Moved int `json:"moved,omitempty"`
	// Load is from its latest report.
	Load haven.HostLoad `json:"load,omitzero"`
	// Paths are the network, each store, the BMC and the watchdog, in this order.
	Paths []MapPath `json:"paths"`
	VMs   []MapVM   `json:"vms,omitempty"` // sorted by name
}

// PathState says how well a path works.
type PathState string

// The states of a path.
const (
	PathOK      PathState = "ok"
	PathWarn    PathState = "warn"
	PathDown    PathState = "down"
	PathOff     PathState = "off" // the BMC reads the power off, or the watchdog has fired
	PathUnknown PathState = "unknown"
	PathNone    PathState = "none" // not configured, or not armed
)

// MapPath is one way in which a host is observed or fenced.
type MapPath struct {
	Kind  string    `json:"kind"`           // network, store, bmc, watchdog or lease
	Name  string    `json:"name,omitempty"` // of a store
	State PathState `json:"state"`
	Text  string    `json:"text"`
}

// RunState is a VM's condition in one word.
type RunState string

// The conditions of a VM.
const (
	RunRunning   RunState = "running"
	RunMigrating RunState = "migrating"
	RunPaused    RunState = "paused"
	RunStopped   RunState = "stopped"  // on purpose
	RunUnknown   RunState = "unknown"  // its host is silent
	RunDown      RunState = "down"     // it should run, and does not
	RunStarting  RunState = "starting" // its start was ordered
)

// MapVM is one VM of the map. A VM that is down stays with its last host until a start is ordered.
type MapVM struct {
	VM        haven.VMID `json:"vm"`
	Name      string     `json:"name"`
	MemoryMiB uint64     `json:"memory_mib,omitempty"`
	VCPUs     int        `json:"vcpus,omitempty"`
	State     RunState   `json:"state"`
	// From is where it ran before, while it starts and for ten minutes after a restart elsewhere.
	From haven.HostID `json:"from,omitempty"`
	To   haven.HostID `json:"to,omitempty"` // the target of a migration
	// Unprotected means that nobody would restart it.
	Unprotected bool          `json:"unprotected,omitempty"`
	Manager     haven.Manager `json:"manager,omitempty"`
	Hold        string        `json:"hold,omitempty"` // the reason only
	// Guest is as in [VM], but is set only for a guest that does not work.
	Guest *GuestStatus `json:"guest,omitempty"`
	// NetworkProblem is as in [VM].
	NetworkProblem string `json:"network_problem,omitempty"`
	// StorageProblem is as in [VM].
	StorageProblem string `json:"storage_problem,omitempty"`
	// Why explains Hold.
	Why string `json:"why,omitempty"`
}

// PathStores is where each host's access to each store is read.
const PathStores = "/v1/stores"

// Store is one heartbeat store, as each host last reported it.
type Store struct {
	Store string      `json:"store"`
	Type  string      `json:"type"`
	Hosts []StoreHost `json:"hosts"`
}

// StoreHost is one host's access to one store.
type StoreHost struct {
	Host  haven.HostID `json:"host"`
	State PathState    `json:"state"`
	Text  string       `json:"text"`
	// ReadMicros and WriteMicros are how long its latest read and write took; 0 when that is not known.
	ReadMicros  int64 `json:"read_us,omitempty"`
	WriteMicros int64 `json:"write_us,omitempty"`
}
