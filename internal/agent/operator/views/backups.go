package views

import (
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// backupsView returns what operators may see of a VM's snapshot and checkpoint metadata.
func backupsView(h ledger.HistoryCopy) client.Backups {
	return client.Backups{Snapshots: h.Snapshots, Checkpoints: h.Checkpoints, NeedsFull: h.NeedsFullBackup, Problem: h.Problem}
}
