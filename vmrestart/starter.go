package vmrestart

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/haven-ha/haven"
)

// Starter does the host's part of one order. Its methods are called one at a time.
type Starter interface {
	// Prepare makes the host ready for the VM, which is known not to run there. An error
	// refuses the order. It must bound its own waits. It is skipped when an earlier attempt
	// may have called the VM manager already.
	Prepare(ctx context.Context) error
	// Start is as in Hypervisor. The notes tell an operator how the VM that was started
	// differs from its definition.
	Start(ctx context.Context) (outcome Outcome, notes []string, err error)
}

// ErrSuperseded is wrapped by a Starter that has found newer images than the definition names.
var ErrSuperseded = errors.New("a disk seems to be superseded")

// PlainStarter returns the Starter that Accept uses.
func (e *Executor) PlainStarter(o haven.Order, xml []byte) Starter {
	return plainStart{cfg: &e.cfg, vm: o.VM, xml: xml}
}

// plainStart checks that the disks are readable, and starts the definition as it is.
type plainStart struct {
	cfg *ExecutorConfig
	vm  haven.VMID
	xml []byte
}

func (s plainStart) Prepare(ctx context.Context) error {
	disks, err := s.cfg.Hypervisor.Disks(s.xml)
	if err != nil {
		return fmt.Errorf("read definition: %w", err)
	}
	for _, path := range disks {
		ctx, cancel := context.WithTimeout(ctx, s.cfg.ProbeTimeout)
		err := s.cfg.Prober.ReadProbe(ctx, path)
		cancel()
		// Root may have no rights on a network file system (root_squash), where the VM
		// manager opens the disk as its own user.
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("read disk %s: %w", path, err)
		}
	}
	return nil
}

func (s plainStart) Start(ctx context.Context) (Outcome, []string, error) {
	outcome, err := s.cfg.Hypervisor.Start(ctx, s.vm, s.xml)
	return outcome, nil, err
}
