package hook

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

// Timeout is how long the hook waits for the agent.
const Timeout = 3 * time.Second

const (
	maxMessage = 16 << 20
	// maxConcurrentCalls is more than the workers of libvirt, each of which runs one hook at a time.
	maxConcurrentCalls = 64
)

// StartRequest describes a VM that libvirt is about to start. The hook sends it to the agent for approval.
type StartRequest struct {
	VM        haven.VMID `json:"vm"`
	Name      string     `json:"name"`
	MemoryMiB uint64     `json:"memory_mib"`
	VCPUs     int        `json:"vcpus"`
	XML       []byte     `json:"xml"`
	// Override is set if an operator has allowed it. It goes ahead whatever the answer is.
	Override bool `json:"override,omitempty"`
	// MayBeIncomingMigration is set if libvirt announced a migration of the VM, but so long ago that it may have failed.
	MayBeIncomingMigration bool `json:"maybe_incoming,omitempty"`
	// Restore asks only whether the VM may resume saved memory. A request for the start itself follows. An older
	// agent takes both for a start.
	Restore bool `json:"restore,omitempty"`
	// MemorySavedAt is when that memory was saved, or zero if it is unknown.
	MemorySavedAt time.Time `json:"memory_saved_at,omitzero"`
}

// DataLossError refuses a start that is known to destroy data. The hook offers no override for it.
type DataLossError string

func (e DataLossError) Error() string { return string(e) }

type answer struct {
	Refusal     string `json:"refusal,omitempty"`
	Destructive bool   `json:"destructive,omitempty"`
}

// SocketOf returns the socket on which an agent answers the hook.
func SocketOf(cfg *config.Config) string {
	return cmp.Or(cfg.API.Socket, filepath.Join(cfg.DataDir, "agent")) + ".hook"
}

// askAgent sends a start to the agent.
func askAgent(ctx context.Context, h Host, socket string, s StartRequest) (a answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	conn, err := h.Dial(ctx, socket)
	if err != nil {
		return a, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err = json.NewEncoder(conn).Encode(s); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&a)
	}
	return a, err
}

// Serve answers hooks until ctx ends. An error from check refuses the start.
func Serve(ctx context.Context, l net.Listener, check func(context.Context, StartRequest) error) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var calls sync.WaitGroup
	defer calls.Wait()
	busy := make(chan struct{}, maxConcurrentCalls)
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as too many open files
			<-time.After(100 * time.Millisecond)
			continue
		}
		busy <- struct{}{}
		calls.Go(func() {
			defer func() { _ = conn.Close(); <-busy }()
			_ = conn.SetDeadline(time.Now().Add(Timeout))
			var s StartRequest
			if json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&s) != nil {
				return
			}
			var a answer
			if err := check(ctx, s); err != nil {
				a = answer{Refusal: err.Error(), Destructive: errors.As(err, new(DataLossError))}
			}
			_ = json.NewEncoder(conn).Encode(a) // The hook may have given up.
		})
	}
}
