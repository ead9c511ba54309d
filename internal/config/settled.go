package config

import (
	"fmt"
	"os"
	"path/filepath"
)

// Settings are settled once the [Transition] to their timing and stores has ended. The helper does not hear
// that from the master, so the agent records it in a file in the data directory.

// SettledMark identifies these settings in that file. It includes the version, because a rollback
// repeats an earlier TimingID.
func (c *Config) SettledMark() string { return fmt.Sprintf("%d %s\n", c.Version(), c.TimingID()) }

func settledPath(dataDir string) string { return filepath.Join(dataDir, "settled") }

// WriteSettled records the mark of the settings whose transition has ended.
func WriteSettled(dataDir, mark string) error { return replaceFile(settledPath(dataDir), []byte(mark)) }

// ReadSettled returns the mark that was last written, or "" if it cannot be read.
func ReadSettled(dataDir string) string {
	data, _ := os.ReadFile(settledPath(dataDir))
	return string(data)
}
