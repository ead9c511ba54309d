package cli

import (
	"fmt"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/backup"
)

// printBackupSettings prints the cluster's settings in a backup, as 'haven config apply' reads them.
func (a *app) printBackupSettings(path string, data []byte) error {
	_, snapshot, err := backup.Read(data)
	if err != nil {
		return fmt.Errorf("%s is %w", path, err)
	}
	s, _, err := ledger.ReadSnapshot(snapshot)
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the ledger in %s: %w", path, err)
	case s.Settings == nil:
		return fmt.Errorf("%s has no settings: its cluster was configured by files", path)
	case a.json():
		return a.printJSON(s.Settings.Values)
	}
	_, err = a.Stdout.Write(config.Settings(s.Settings.Values).YAML())
	return err
}
