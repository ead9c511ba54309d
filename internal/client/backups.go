package client

// Backups describes the replicated metadata of a VM's snapshots and backup checkpoints.
type Backups struct {
	Snapshots   int `json:"snapshots,omitempty"`
	Checkpoints int `json:"checkpoints,omitempty"`
	// NeedsFull says that the checkpoints were lost, so that the next backup must be full.
	NeedsFull bool `json:"needs_full,omitempty"`
	// Problem says what could not be replicated, restored or repaired.
	Problem string `json:"problem,omitempty"`
}
