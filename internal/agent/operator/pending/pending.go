// Package pending keeps the audit entries of what operators did while there was no master,
// until a master has recorded them in the ledger.
package pending

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// Limit is how many entries are kept. Beyond it the oldest are only in the agent's log.
const Limit = 1000

// Queue holds the entries, the oldest first. It is safe for concurrent use.
type Queue struct {
	path string

	mu   sync.Mutex
	acts []ledger.Act
}

// Open loads the queue from a file; an empty path keeps it in memory. A file that cannot be
// parsed is renamed. The queue is usable even after an error.
func Open(path string) (*Queue, error) {
	q := &Queue{path: path}
	if path == "" {
		return q, nil
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return q, nil
	}
	if err != nil {
		q.path = "" // What could not be read must not be overwritten.
		return q, err
	}
	if err := json.Unmarshal(data, &q.acts); err != nil {
		q.acts = nil
		return q, errors.Join(fmt.Errorf("%s is damaged, and is kept as %[1]s.damaged: %w", path, err), os.Rename(path, path+".damaged"))
	}
	return q, nil
}

// Put adds an entry, or replaces the one of the same operator and time. After an error the
// entry is in memory only.
func (q *Queue) Put(act ledger.Act) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := q.find(act); i >= 0 {
		q.acts[i] = act
	} else {
		q.acts = append(q.acts[max(0, len(q.acts)+1-Limit):], act)
	}
	return q.save()
}

// All returns the entries.
func (q *Queue) All() []ledger.Act {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(q.acts)
}

// RemoveRecorded removes an entry that a master has recorded. If the queued entry's outcome has changed
// meanwhile, it stays, so that the new outcome is recorded too.
func (q *Queue) RemoveRecorded(act ledger.Act) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := q.find(act)
	if i < 0 || q.acts[i].Outcome != act.Outcome {
		return nil
	}
	q.acts = slices.Delete(q.acts, i, i+1)
	return q.save()
}

func (q *Queue) find(act ledger.Act) int {
	return slices.IndexFunc(q.acts, func(o ledger.Act) bool { return o.At.Equal(act.At) && o.By == act.By })
}

func (q *Queue) save() error {
	if q.path == "" {
		return nil
	}
	return atomicfile.WriteJSON(q.path, q.acts)
}
