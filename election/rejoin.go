package election

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// keyAwaited is set in a storage that SetAside created. Such a server waits for the log of one
// history: it refuses the leaders of any other, and takes no part in a bootstrap.
var keyAwaited = []byte("HavenAwaitsHistory")

// History returns the name of the history that this server's log belongs to. The name is
// empty in a cluster that never went through a Recovery. Bound is false while the server has
// no log and would accept any.
func (n *Node) History() (name string, bound bool) { return n.layer.history.get(), n.boundToHistory() }

func (n *Node) boundToHistory() bool { return n.layer.history.awaited || n.HasLedger() }

// SetAside moves the contents of a storage, which must not be open, out of the way, and
// returns where they are kept. Nothing is deleted. The next Open makes a new server that
// accepts only the log of the given history.
func SetAside(s Storage, label, history string, log *slog.Logger) (kept string, err error) {
	if kept, err = moveAside(s, label); err != nil {
		return "", fmt.Errorf("set the raft log aside: %w", err)
	}
	if err := initAwaitingHistory(s, history, obs.HCLog(log)); err != nil {
		return kept, fmt.Errorf("begin a new raft log (the old one is in %s): %w", kept, err)
	}
	return kept, nil
}

// moveAside empties a storage, and returns where its contents are kept.
func moveAside(s Storage, label string) (string, error) {
	movable, ok := s.(interface{ setAside(string) (string, error) })
	if !ok {
		return "", errors.ErrUnsupported
	}
	return movable.setAside(label)
}

func initAwaitingHistory(s Storage, history string, log hclog.Logger) error {
	fresh, err := s.open(log)
	if err != nil {
		return err
	}
	if err = fresh.stable.Set(keyHistory, []byte(history)); err == nil {
		err = fresh.stable.Set(keyAwaited, []byte{1})
	}
	return errors.Join(err, fresh.close())
}

func (d dirStorage) setAside(label string) (string, error) {
	dir := filepath.Clean(string(d))
	kept := dir + "." + label
	for n := 2; ; n++ {
		_, err := os.Lstat(kept)
		if errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return "", err
		}
		kept = fmt.Sprintf("%s.%s.%d", dir, label, n)
	}
	if err := os.Rename(dir, kept); err != nil {
		return "", err
	}
	return kept, atomicfile.SyncDir(filepath.Dir(dir))
}

func (m *MemStorage) setAside(label string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.generation++
	m.aside = append(m.aside, &MemStorage{disk: m.disk, snaps: m.snaps, names: m.names})
	m.disk, m.snaps = raft.NewInmemStore(), nil
	return label, nil
}

// Aside returns what SetAside moved out of the way, the oldest first.
func (m *MemStorage) Aside() []*MemStorage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]*MemStorage(nil), m.aside...)
}

func (f faultyStorage) setAside(label string) (string, error) {
	if err := f.fault(OpTrimLog); err != nil {
		return "", err
	}
	return moveAside(f.inner, label)
}
