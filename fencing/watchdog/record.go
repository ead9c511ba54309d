package watchdog

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// Record is what one process leaves for the next one of the same boot: whether
// the watchdog runs, and on which terms.
type Record struct {
	Boot haven.BootID `json:"boot"`
	// PID and Started identify the process by its number and start time. Its exit, for any reason, is one
	// more pet.
	PID     int    `json:"pid"`
	Started uint64 `json:"started"`
	Armed   bool   `json:"armed"`
	Device  string `json:"device,omitempty"`
	// Held is set once a holder has the device open, and until the device is stopped.
	Held bool `json:"held,omitempty"`
	// HeldForHelper means that the deadline does not rely on the holder, because KeepOpen is not set.
	HeldForHelper bool `json:"held_for_helper,omitempty"`
	// Checked is set if the host and the driver were checked at the arming. Earlier versions did not.
	Checked     bool `json:"checked,omitempty"`
	CountsTwice bool `json:"counts_twice,omitempty"`
	// Shared is set if this process coordinates its pets with the helper, which otherwise does nothing.
	Shared bool `json:"shared,omitempty"`
	// HelperCounts is that of the master's last answer; see [Heard].
	HelperCounts bool `json:"helper_counts,omitempty"`
	// Silence and Timeout are in use; RequestedTimeout is what the device was asked for. LastAlive is the
	// last sign of life, by the boot-time clock.
	Silence          time.Duration `json:"silence_ns,omitempty"`
	Timeout          time.Duration `json:"timeout_ns,omitempty"`
	RequestedTimeout time.Duration `json:"asked_ns,omitempty"`
	LastAlive        time.Duration `json:"life_ns,omitempty"`
	// Declared is the reset guarantee that this host last asked the master to register. Guarantees has
	// every guarantee that the ledger may still hold; the host must keep all of them.
	Declared   haven.Watchdog   `json:"declared,omitzero"`
	Guarantees []haven.Watchdog `json:"standing,omitempty"`
}

// bound returns the deadline that the host keeps with the given silence.
func (r *Record) bound(silence time.Duration) time.Duration {
	return Bound(Terms{Timeout: r.countdown(), Silence: silence, KeepOpen: r.Held && !r.HeldForHelper})
}

// countdown returns the longest time from a pet to the reset by a working device.
func (r *Record) countdown() time.Duration {
	if r.CountsTwice {
		return 2 * r.Timeout
	}
	return r.Timeout
}

// Counts reports whether a write to the store is a sign of life: every declaration that the ledger may
// hold must list the store.
func (r *Record) Counts(store string) bool {
	return !slices.ContainsFunc(r.Guarantees, func(s haven.Watchdog) bool { return !slices.Contains(s.Stores, store) })
}

// File keeps the record. It belongs on a file system in memory, which is empty
// after a boot, in a directory that outlives the agent.
type File string

// Load reads the record of this boot; the zero record when there is none.
func (f File) Load(boot haven.BootID) (Record, error) {
	text, err := os.ReadFile(string(f))
	if errors.Is(err, os.ErrNotExist) {
		return Record{}, nil
	}
	if err != nil {
		return Record{}, fmt.Errorf("read watchdog state: %w", err)
	}
	var r Record
	if err := json.Unmarshal(text, &r); err != nil {
		return Record{}, fmt.Errorf("read watchdog state %s: %w", f, err)
	}
	if r.Boot != boot {
		return Record{}, nil // The reboot disarmed that watchdog.
	}
	return r, nil
}

// Save replaces the record atomically. It need not survive a power cut, because the watchdog does not
// either.
func (f File) Save(r Record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("encode watchdog state: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o750); err != nil {
		return fmt.Errorf("write watchdog state: %w", err)
	}
	if err := atomicfile.WriteWith(string(f), append(text, '\n'), atomicfile.Options{Sync: atomicfile.SyncNothing}); err != nil {
		return fmt.Errorf("write watchdog state: %w", err)
	}
	return nil
}

// Process names this process for a Record.
func Process() (pid int, started uint64, err error) {
	pid = os.Getpid()
	_, started, _, err = processStat(pid)
	return pid, started, err
}

// Gone reports whether a process has ended and closed all that it had open.
func Gone(pid int, started uint64) bool {
	state, begun, threads, err := processStat(pid)
	if err != nil {
		return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) // With hidepid, /proc also lacks live processes.
	}
	// The first thread of a process may be a zombie while others still end.
	return begun != started || ((state == 'Z' || state == 'X') && threads <= 1)
}

func processStat(pid int) (state byte, started uint64, threads int, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, 0, err
	}
	// The name, in brackets, may hold blanks and brackets; the rest does not.
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	if len(fields) < 20 {
		return 0, 0, 0, fmt.Errorf("/proc/%d/stat has %d fields after the name, want 20", pid, len(fields))
	}
	if threads, err = strconv.Atoi(fields[17]); err == nil {
		started, err = strconv.ParseUint(fields[19], 10, 64)
	}
	return fields[0][0], started, threads, err
}
