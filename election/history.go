package election

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// history names the history that a server's log is of. It is empty until an operator
// recovers the cluster from one survivor: that one draws a name, and whoever gets its log
// from there takes it over. Two logs of different histories must never be continued by
// one another: the same index would mean different things, and nobody would notice.
type history struct {
	stable  raft.StableStore
	awaited bool // see keyAwaited

	mu     sync.Mutex
	name   string
	saving bool        // another name is on its way to the disk
	hasLog func() bool // nil while the server is starting
}

var errOtherHistory = errors.New("the logs are of different histories, as after a recovery from one survivor: " +
	"the host with the older ledger sets it aside and rejoins; see 'haven status'")

func openHistory(s raft.StableStore) (*history, error) {
	name, err := getStable(s, keyHistory)
	if err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	awaited, err := getStable(s, keyAwaited)
	if err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	return &history{stable: s, name: string(name), awaited: len(awaited) > 0}, nil
}

func newHistory() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // It never fails; it crashes the program instead.
	return hex.EncodeToString(b[:])
}

func (h *history) get() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.name
}

func (h *history) started(hasLog func() bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hasLog = hasLog
}

// admit says whether a server of another history may speak to this one. One without a
// log takes that history over, on the disk first. Meanwhile it admits nobody, so that
// connections do not pile up behind a disk that hangs (P8).
func (h *history) admit(theirs string) error {
	if save, err := h.consider(theirs); !save {
		return err
	}
	err := h.stable.Set(keyHistory, []byte(theirs))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.saving = false
	if err != nil {
		return fmt.Errorf("save history: %w", err)
	}
	h.name = theirs
	return nil
}

// consider says whether a history is to be saved by the caller, or why it is not admitted.
func (h *history) consider(theirs string) (save bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.saving:
		return false, errors.New("a history is being saved")
	case theirs == h.name:
		return false, nil
	case h.hasLog == nil || h.hasLog():
		return false, errOtherHistory
	}
	h.saving = true
	return true, nil
}
