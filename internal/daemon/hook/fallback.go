package hook

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/haven-ha/haven/internal/config"
)

// The start guard, Haven's libvirt hook, must work while the data directory is damaged, read-only or not mounted:
// the agent cannot run then, and other hosts rely on this host to refuse unsafe starts (P1). So the guard's state
// has a copy beside the configuration file, and an operator's overrides can be kept in RunDir.

func (h Hook) copyDir() Dir { return Dir(config.GuardCopyPath(h.ConfigFile)) }

// Load returns what the agent saved last, from the copy or the script's list if necessary. The error is
// fs.ErrNotExist only if none of them exists.
func (h Hook) Load() (GuardState, error) {
	saved, err := h.loadStateOrCopy()
	if errors.Is(err, fs.ErrNotExist) && h.HasScriptList() {
		return h.loadScriptList()
	}
	return saved, err
}

func (h Hook) loadStateOrCopy() (GuardState, error) {
	saved, err := DirIn(h.DataDir).Load()
	if errors.Is(err, fs.ErrPermission) || h.ConfigFile == "" {
		return saved, err
	}
	copied, copyErr := h.copyDir().Load()
	newer := saved.Serial != 0 && copied.Serial > saved.Serial // An older agent writes no serial and no copy.
	if (copyErr == nil && (err != nil || newer)) || errors.Is(err, fs.ErrNotExist) {
		return copied, copyErr
	}
	return saved, err
}

// SaveCopy replaces the copy. If it cannot, it tries to delete the outdated one.
func (h Hook) SaveCopy(s GuardState) error {
	if h.ConfigFile == "" {
		return nil
	}
	_, err := os.Stat(h.ConfigFile)
	if err == nil {
		err = h.copyDir().Save(s)
	}
	if err != nil {
		_ = os.Remove(h.copyDir().path(savedName))
	}
	return err
}

// AllowNextStart lets the next start of a VM on this host pass. It fails if that cannot be recorded.
func (h Hook) AllowNextStart(r Record) error {
	dir := DirIn(h.DataDir)
	if _, err := h.Load(); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the start guard is not set up in %s; if the agent uses another configuration file, name it with --config", dir)
	}
	if err := dir.allow(r); err != nil && Dir(h.RunDir).allow(r) != nil {
		return err
	}
	_ = h.writePass(overridePass, r.VM) // Only a broken hook needs it, and that hook then says so.
	return nil
}

// DrainRecords passes each pending audit record to keep, and deletes those for which keep returns nil.
func (h Hook) DrainRecords(keep func(Record) error) error {
	err := Dir(h.RunDir).DrainRecords(keep)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, DirIn(h.DataDir).DrainRecords(keep))
}
