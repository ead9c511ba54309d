package vms

import (
	"log/slog"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/obs"
)

const (
	vm1 haven.VMID = "00000000-0000-4000-8000-000000000001"
	vm2 haven.VMID = "00000000-0000-4000-8000-000000000002"
)

// newParts returns the parts with the default configuration and no log.
func newParts(d Deps) *Parts {
	d.Config, d.Log, d.Throttle = config.NewLive(config.Default(config.ProfileNormal)), slog.New(slog.DiscardHandler), obs.NewThrottle()
	return New(d)
}
