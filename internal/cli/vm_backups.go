package cli

import (
	"fmt"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// backupNotes returns what an operator must know about a VM's backups.
func backupNotes(b client.Backups) (notes []string) {
	if b.NeedsFull {
		notes = append(notes, "the next backup must be full: its checkpoints were lost")
	}
	if b.Problem != "" {
		notes = append(notes, "cannot "+b.Problem)
	}
	return notes
}

func (a *app) showBackups(b client.Backups) {
	if b.Snapshots+b.Checkpoints > 0 {
		a.printField("Metadata", fmt.Sprintf("%s and %s replicated", plain.Count(b.Snapshots, "snapshot"), plain.Count(b.Checkpoints, "checkpoint")))
	}
	for _, note := range backupNotes(b) {
		a.printField("Backup", note)
	}
}
