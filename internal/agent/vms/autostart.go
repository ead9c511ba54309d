package vms

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// Taken is a VM whose start Haven took over from its host's VM manager, and what
// that is to be given back.
type Taken struct {
	Name string `json:"name"`
	// Autostart says that the VM manager was to start it with the host.
	Autostart bool `json:"autostart,omitempty"`
	// Here says that the VM was this host's when the master last told of it. The VM
	// manager must never start one of another host.
	Here bool `json:"here,omitempty"`
	// Boot is the one in which the master told that. While the host was down, another
	// one may have got the VM.
	Boot haven.BootID `json:"boot,omitempty"`
}

// Ours says whether the VM is this host's, in the boot that it is in now.
func (t Taken) Ours(boot haven.BootID) bool { return t.Here && t.Boot == boot }

// TakenStore keeps what an agent took over. Save has it on disk when it returns.
type TakenStore interface {
	Load() (map[haven.VMID]Taken, error)
	Save(all map[haven.VMID]Taken) error
}

// TakenFile keeps it in one file, which is replaced as a whole. The boot gate reads
// it before any VM manager runs.
type TakenFile string

// TakenName is the file's name in the data directory.
const TakenName = "taken-over.json"

// takenVersion is that of the file.
const takenVersion = 1

type takenRecord struct {
	Version int                  `json:"version"`
	VMs     map[haven.VMID]Taken `json:"vms"`
}

// Load reads the file. One that does not exist holds nothing.
func (f TakenFile) Load() (map[haven.VMID]Taken, error) {
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var r takenRecord
	if err := json.Unmarshal(data, &r); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", f, err)
	}
	if r.Version != takenVersion {
		return nil, fmt.Errorf("%s has version %d, this agent reads %d", f, r.Version, takenVersion)
	}
	return r.VMs, nil
}

// Save replaces the file.
func (f TakenFile) Save(all map[haven.VMID]Taken) error {
	data, err := json.Marshal(takenRecord{takenVersion, all})
	if err != nil {
		return err
	}
	return blockio.ReplaceFile(string(f), data)
}

// UnprotectedFor is for how long masters must not tell of a VM, answer after answer,
// before its autostart is given back: one that was taken over is protected a moment
// later.
const UnprotectedFor = 10 * time.Second

// Takings is what this agent took over.
type Takings struct {
	store TakenStore
	boot  haven.BootID
	turn  chan struct{} // holds one token: on a disk that hangs, callers end with their contexts
	all   map[haven.VMID]Taken
	// untold is since when masters have not told of a VM, and heard when one told
	// anything.
	untold map[haven.VMID]time.Time
	heard  time.Time
}

// NewTakings reads what earlier lives of the agent took over. What cannot be read is
// told again by the master.
func NewTakings(store TakenStore, boot haven.BootID, log *slog.Logger) *Takings {
	t := &Takings{store: store, boot: boot, turn: make(chan struct{}, 1), all: map[haven.VMID]Taken{}, untold: map[haven.VMID]time.Time{}}
	if store != nil {
		all, err := store.Load()
		if err != nil {
			log.Error("what this host's VM manager started cannot be read; the master tells it again", "error", err)
		}
		maps.Copy(t.all, all)
	}
	t.turn <- struct{}{}
	return t
}

// locked runs do alone, unless the context ends first.
func (t *Takings) locked(ctx context.Context, do func() error) error {
	select {
	case <-t.turn:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { t.turn <- struct{}{} }()
	return do()
}

// Take remembers a VM, and then has its autostart switched off. Whoever wanted that
// wants it still: Haven itself has switched it off.
func (t *Takings) Take(ctx context.Context, info haven.VMInfo, told haven.VMStanding, off func() error) (was Taken, err error) {
	err = t.locked(ctx, func() error {
		old, known := t.all[info.ID]
		was = Taken{Name: info.Name, Autostart: info.Autostart || told.Autostart || old.Autostart, Here: told.Here, Boot: t.boot}
		delete(t.untold, info.ID)
		if !known || old != was {
			if err := t.save(func(all map[haven.VMID]Taken) { all[info.ID] = was }); err != nil {
				return err
			}
		}
		if !info.Autostart {
			return nil
		}
		return off()
	})
	return was, err
}

// Unprotected lists the VMs that are not protected any more, by what a master told
// and by those before it. Of a VM that the host's inventory may leave out nothing is
// told, and nothing follows.
func (t *Takings) Unprotected(ctx context.Context, w Instructions, inv haven.Inventory) (free map[haven.VMID]Taken, err error) {
	free = map[haven.VMID]Taken{}
	err = t.locked(ctx, func() error {
		if w.At.Sub(t.heard) > UnprotectedFor {
			clear(t.untold)
		}
		t.heard = w.At
		for _, told := range w.Protected {
			delete(t.untold, told.VM)
		}
		for id, was := range t.all {
			_, listed := inv.Find(id)
			since, untold := t.untold[id]
			switch {
			case slices.ContainsFunc(w.Protected, func(told haven.VMStanding) bool { return told.VM == id }):
			case !listed && !inv.Complete:
				delete(t.untold, id)
			case !untold:
				t.untold[id] = w.At
			case w.At.Sub(since) >= UnprotectedFor:
				free[id] = was
			}
		}
		return nil
	})
	return free, err
}

// giveBack forgets a VM after its start was given back, unless it was taken over
// anew meanwhile.
func (t *Takings) giveBack(ctx context.Context, id haven.VMID, on func() error) error {
	return t.locked(ctx, func() error {
		if t.untold[id].IsZero() {
			return nil
		}
		if err := on(); err != nil {
			return err
		}
		delete(t.untold, id)
		return t.save(func(all map[haven.VMID]Taken) { delete(all, id) })
	})
}

// save changes what is remembered, first on disk.
func (t *Takings) save(change func(all map[haven.VMID]Taken)) error {
	next := maps.Clone(t.all)
	change(next)
	if t.store != nil {
		if err := t.store.Save(next); err != nil {
			return err
		}
	}
	t.all = next
	return nil
}

// Load reads which autostart flags earlier runs of this agent switched off.
func (df *Definitions) Load() { df.Taken = NewTakings(df.d.Taken, df.d.Boot, df.d.Log) }
