package hook

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// OverrideLifetime is how long an unused override is valid. An override is an operator's permission for one
// start of a VM to bypass the start guard.
const OverrideLifetime = 5 * time.Minute

// GuardState is the state that the agent saves so that the hook can reach it, or decide without it.
type GuardState struct {
	Socket string           `json:"socket"`
	Mode   config.GuardMode `json:"mode"`
	// Protected has the protected VMs of the whole cluster, and Sum is the master's checksum of them.
	Protected []haven.VMID `json:"protected"`
	Sum       string       `json:"sum"`
	// Disks has the images of the protected VMs, and Host is this host. An older agent saves neither, and Disks
	// is then nil.
	Disks map[haven.VMID]haven.VMDisks `json:"disks,omitzero"`
	Host  haven.HostID                 `json:"host,omitempty"`
	// Serial grows with each save, and shows whether the state or its copy is newer.
	Serial int64 `json:"serial,omitempty"`
}

// RefusesUncheckedStart reports whether a VM's start is refused when the agent or the master does not answer.
func (s GuardState) RefusesUncheckedStart(id haven.VMID) bool {
	return s.Mode == config.GuardEnforce && slices.Contains(s.Protected, id)
}

// Record is a pending audit entry for an override or, if By is empty, for a start that could not be checked.
// It waits in a file until the agent takes it for the audit log.
type Record struct {
	VM     haven.VMID `json:"vm"`
	By     string     `json:"by,omitempty"`
	Reason string     `json:"reason,omitempty"`
	At     time.Time  `json:"at"`
}

// Dir is the directory that the agent and the hook share.
type Dir string

// DirIn returns that directory within an agent's data directory.
func DirIn(dataDir string) Dir { return Dir(filepath.Join(dataDir, "start-guard")) }

// FindDataDir returns the data directory that has the guard's state. The configuration file may be
// missing, unreadable or wrong: other hosts rely on the guard of a host whose agent cannot start (P1).
func FindDataDir(configFile string) string {
	// A broken file gives the default directory, which may hold old state.
	if _, err := os.Stat(config.LastDataDirPath(configFile)); err == nil {
		return config.LastDataDir(configFile)
	}
	if dir, err := config.DataDir(configFile); err == nil && filepath.IsAbs(dir) {
		if _, err := os.Stat(DirIn(dir).path(savedName)); err == nil {
			return dir
		}
	}
	return config.LastDataDir(configFile)
}

// Names and prefixes of its files.
const (
	savedName      = "state.json"
	overridePrefix = "allow-"
	recordPrefix   = "audit-"
)

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

func (d Dir) read(name string, v any) error {
	data, err := os.ReadFile(d.path(name))
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

func (d Dir) write(name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(d.path(name), data)
}

// Load returns what the agent saved last.
func (d Dir) Load() (s GuardState, err error) {
	if err = d.read(savedName, &s); err == nil && !slices.Contains([]config.GuardMode{config.GuardOff, config.GuardWarn, config.GuardEnforce}, s.Mode) {
		err = errors.New("it has no valid mode")
	}
	if err != nil {
		return GuardState{}, fmt.Errorf("read the state in %s: %w", d, err)
	}
	return s, nil
}

// Save replaces the saved state.
func (d Dir) Save(s GuardState) error { return d.write(savedName, s) }

// allow stores an override, and its record for the audit log.
func (d Dir) allow(r Record) error {
	d.dropExpiredOverrides()
	if err := d.write(fmt.Sprint(recordPrefix, r.At.UnixNano(), ".json"), r); err != nil {
		return fmt.Errorf("cannot record the override: %w", err)
	}
	return d.write(overridePrefix+string(r.VM), r)
}

// dropExpiredOverrides deletes the overrides that were never used. One that stays does no harm.
func (d Dir) dropExpiredOverrides() {
	files, _ := os.ReadDir(string(d))
	for _, f := range files {
		name, isOverride := strings.CutPrefix(f.Name(), overridePrefix)
		if id, err := haven.ParseVMID(name); isOverride && err == nil && !d.hasOverride(id) {
			_ = os.Remove(d.path(f.Name()))
		}
	}
}

// hasOverride reports whether a VM has a valid override.
func (d Dir) hasOverride(id haven.VMID) bool {
	var r Record
	return d.read(overridePrefix+string(id), &r) == nil && time.Since(r.At).Abs() < OverrideLifetime
}

// takeOverride uses up a VM's override, and reports whether it was valid.
func (d Dir) takeOverride(id haven.VMID) bool {
	valid := d.hasOverride(id)
	return os.Remove(d.path(overridePrefix+string(id))) == nil && valid
}

// DrainRecords passes each pending audit record to keep, and deletes those for which keep returns nil.
func (d Dir) DrainRecords(keep func(Record) error) error {
	files, err := os.ReadDir(string(d))
	for _, f := range files {
		if !strings.HasPrefix(f.Name(), recordPrefix) || filepath.Ext(f.Name()) != ".json" {
			continue
		}
		var r Record
		failed := d.read(f.Name(), &r)
		if failed == nil {
			failed = keep(r)
		}
		if failed == nil {
			failed = os.Remove(d.path(f.Name()))
		}
		if failed != nil {
			err = fmt.Errorf("%s: %w", d.path(f.Name()), failed)
		}
	}
	return err
}
