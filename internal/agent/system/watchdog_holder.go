package system

import (
	"errors"
	"fmt"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/sys/fdhold"
)

// watchdogHolder passes the watchdog's file descriptor to haven-watchdog.service, which keeps the device
// open while the agent restarts.
type watchdogHolder struct {
	client fdhold.Client
	shared bool // the service may have the device
}

// Hold implements [selffence.WatchdogHolder].
func (h *watchdogHolder) Hold(d selffence.WatchdogDevice) error {
	dev, ok := d.(*watchdog.Device)
	if !ok {
		return fmt.Errorf("%T has no file", d)
	}
	// Check first that the service answers. A hung service would never close its copy of the descriptor, and the
	// watchdog could then not be stopped.
	if err := h.client.Ping(); err != nil {
		return holderError(err)
	}
	err := h.client.Hold(dev.Fd())
	h.shared = h.shared || !fdhold.Unreachable(err)
	return holderError(err)
}

// Take implements [selffence.WatchdogHolder].
func (h *watchdogHolder) Take(device string) (selffence.WatchdogDevice, error) {
	fd, err := h.client.Take()
	if errors.Is(err, fdhold.ErrEmpty) {
		return nil, watchdog.ErrNotHeld
	}
	if err != nil {
		return nil, holderError(err)
	}
	dev, err := watchdog.Adopt(device, fd)
	if err != nil {
		return nil, err
	}
	h.shared = true
	return dev, nil
}

// Release implements [selffence.WatchdogHolder].
func (h *watchdogHolder) Release() error {
	if !h.shared {
		return nil
	}
	err := h.client.Release()
	h.shared = err != nil
	return holderError(err)
}

func holderError(err error) error {
	if err != nil {
		return fmt.Errorf("%w (check 'systemctl status haven-watchdog.socket haven-watchdog.service')", err)
	}
	return nil
}
