package election

import (
	"crypto/rand"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// history identifies the lineage of a server's log. Its name is empty until an operator
// recovers the cluster from one survivor. The survivor then generates a unique name, which
// every server that receives its log adopts. Logs of different histories must never be
// mixed, because the same index would hold different entries and Raft would not notice.
type history struct {
	stable  raft.StableStore
	awaited bool // see keyAwaited

	mu     sync.Mutex
	name   string
	saving bool        // a new name is being written to disk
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

// newHistory names the history that continues a survivor's log. The names sort like the logs that they continue, by
// term and then by index, so that of two recoveries everybody can tell which began with the newer log.
func newHistory(from Survivor) string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // It never fails; it crashes the program instead.
	return fmt.Sprintf("%016x-%016x-%x", from.Term, from.Index, b)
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

// admit returns an error unless a peer with the given history may connect. A server without
// a log adopts the peer's history, after saving it. During that write it rejects all peers,
// so that connections do not pile up behind a hanging disk (P8).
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

// consider reports whether the caller must save the peer's history, or returns why the peer is rejected.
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
