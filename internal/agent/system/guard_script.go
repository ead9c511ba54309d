package system

import (
	"context"
	"log/slog"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/vmrestart"
)

// scriptList keeps the list with which the hook's script refuses starts when havend fails.
type scriptList struct {
	files hook.Hook
	log   *slog.Logger

	mu     sync.Mutex
	state  *hook.GuardState // nil until the first save
	failed bool             // the last attempt
}

func (l *scriptList) save(s hook.GuardState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = &s
	l.write()
}

// saveIfMissing repeats a save that has failed, or that came before the script was installed.
func (l *scriptList) saveIfMissing() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != nil && (l.failed || !l.files.HasScriptList()) {
		l.write()
	}
}

func (l *scriptList) write() {
	err := l.files.SaveScriptList(*l.state)
	if err != nil && !l.failed {
		l.log.Warn("cannot save the list with which the hook refuses protected VMs when havend fails", "error", err)
	}
	l.failed = err != nil
}

// startsWithPass lets the starts that the master orders pass a hook that cannot reach the agent.
type startsWithPass struct {
	starts vms.Starts
	files  hook.Hook
	log    *slog.Logger
}

func (s startsWithPass) Starter(o haven.Order, xml []byte, details peer.StartDetails, keys firmware.Keys) vmrestart.Starter {
	return startWithPass{Starter: s.starts.Starter(o, xml, details, keys), vm: o.VM, files: s.files, log: s.log}
}

type startWithPass struct {
	vmrestart.Starter
	vm    haven.VMID
	files hook.Hook
	log   *slog.Logger
}

func (s startWithPass) Start(ctx context.Context) (vmrestart.Outcome, []string, error) {
	if err := s.files.AllowOrderedStart(s.vm); err != nil {
		s.log.Warn("cannot announce a start to the hook, which refuses it if it cannot reach the agent", "uuid", s.vm, "error", err)
	}
	defer func() {
		if err := s.files.EndOrderedStart(s.vm); err != nil {
			s.log.Warn("cannot tell the hook that a start has ended", "uuid", s.vm, "error", err)
		}
	}()
	return s.Starter.Start(ctx)
}
