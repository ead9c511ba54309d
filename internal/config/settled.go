package config

import (
	"fmt"
	"os"
	"path/filepath"
)

// No master talks to the helper, so the agent tells it through a file when a [Transition] has ended.

// SettledMark identifies these settings in that file. A rollback repeats a PaceID, but no version.
func (c *Config) SettledMark() string { return fmt.Sprintf("%d %s\n", c.Version(), c.PaceID()) }

func settledPath(dataDir string) string { return filepath.Join(dataDir, "settled") }

// WriteSettled records the mark of the settings whose transition has ended.
func WriteSettled(dataDir, mark string) error { return replaceFile(settledPath(dataDir), []byte(mark)) }

// ReadSettled returns the mark that was last written, or "" if it cannot be read.
func ReadSettled(dataDir string) string {
	data, _ := os.ReadFile(settledPath(dataDir))
	return string(data)
}
