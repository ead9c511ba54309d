package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Paths of calls about snapshot and checkpoint metadata.
const (
	PathHistoryFetch   = "/v1/agent/history/fetch"   // to the master
	PathHistorySave    = "/v1/agent/history/save"    // to the master
	PathHistoryRestore = "/v1/agent/history/restore" // from the source of a migration to its target
)

// HistoryRequest names the VM whose snapshot and checkpoint metadata is wanted.
type HistoryRequest struct {
	VM haven.VMID `json:"vm"`
}

// HistoryAnswer is the ledger's copy of that metadata.
type HistoryAnswer struct {
	Copy ledger.HistoryCopy `json:"copy"`
	// LastHost is the only host that may replace the copy.
	LastHost haven.HostID `json:"last_host"`
}

// HistoryUpdate asks the master to store a new revision of a VM's snapshot and checkpoint metadata.
type HistoryUpdate struct {
	VM   haven.VMID         `json:"vm"`
	Copy ledger.HistoryCopy `json:"copy"`
}
