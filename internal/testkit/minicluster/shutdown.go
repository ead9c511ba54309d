package minicluster

import (
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven"
)

// ShutDown shuts a machine down in good order, as systemctl poweroff does: its agent
// tells that, lets its VMs leave as configured, leaves, and the power goes off.
func (h *Host) ShutDown(ctx context.Context) error {
	h.mu.Lock()
	l := h.agent
	h.mu.Unlock()
	if l == nil {
		return errors.New("no agent runs")
	}
	err := errors.Join(l.agent.Announce(ctx, haven.LeaveShutdown), l.agent.LeaveVMs(ctx, func(time.Duration) {}), l.agent.Leave(ctx, haven.LeaveShutdown))
	h.PowerOff()
	return err
}
