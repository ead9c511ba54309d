package config

import (
	"fmt"
	"path/filepath"
	"strings"
)

// LastDataDirPath returns the file, next to the configuration file, that names the data directory with
// which the agent last started. The start guard (Haven's libvirt hook) uses it while the configuration
// is invalid.
func LastDataDirPath(configFile string) string {
	return filepath.Join(filepath.Dir(configFile), "last-data-dir")
}

// GuardCopyPath returns the directory, beside a configuration file, with a copy of the start guard's state.
func GuardCopyPath(configFile string) string {
	return filepath.Join(filepath.Dir(configFile), "start-guard-copy")
}

// LastDataDir returns the directory that SaveDataDir recorded, or the default.
func LastDataDir(configFile string) string {
	data, err := readFile(LastDataDirPath(configFile))
	if err != nil {
		return Default(ProfileNormal).DataDir
	}
	return strings.TrimSuffix(string(data), "\n")
}

// SaveDataDir records the data directory. A host that has always used the default gets no file.
func SaveDataDir(configFile, dataDir string) error {
	if LastDataDir(configFile) == dataDir {
		return nil
	}
	path := LastDataDirPath(configFile)
	if err := replaceFile(path, []byte(dataDir+"\n")); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
