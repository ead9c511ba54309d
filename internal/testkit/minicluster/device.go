package minicluster

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/storagebeat"
)

// gatedDevice is a store as one machine reaches it: it hangs when told to or behind a
// closed NFS gate, and with the machine's power it is gone.
type gatedDevice struct {
	h *Host
	store
}

func (g *gatedDevice) gate(ctx context.Context) error {
	for {
		hung := g.h.hung.Load()
		if hung == nil {
			break
		}
		select {
		case <-*hung:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for g.h.gateClosed() {
		if !sleep.For(ctx, gatePoll) {
			return ctx.Err()
		}
	}
	if on, _ := g.h.Machine.On(); !on {
		return errors.New("the machine has no power")
	}
	return nil
}

// ReadAll reads the store.
func (g *gatedDevice) ReadAll(ctx context.Context) (storagebeat.Contents, error) {
	if err := g.gate(ctx); err != nil {
		return storagebeat.Contents{}, err
	}
	return g.store.ReadAll(ctx)
}

// ReadHosts reads a part of the store.
func (g *gatedDevice) ReadHosts(ctx context.Context, hosts []haven.HostID) (storagebeat.Contents, error) {
	if err := g.gate(ctx); err != nil {
		return storagebeat.Contents{}, err
	}
	return g.store.ReadHosts(ctx, hosts)
}

// Write writes a heartbeat.
func (g *gatedDevice) Write(ctx context.Context, b storagebeat.RawHeartbeat) error {
	if err := g.mayWrite(ctx); err != nil {
		return err
	}
	return g.store.Write(ctx, b)
}

// WritePill writes a pill.
func (g *gatedDevice) WritePill(ctx context.Context, p storagebeat.RawPill) error {
	if err := g.mayWrite(ctx); err != nil {
		return err
	}
	return g.store.WritePill(ctx, p)
}

func (g *gatedDevice) mayWrite(ctx context.Context) error {
	if err := g.gate(ctx); err != nil {
		return err
	}
	if g.h.readOnly.Load() {
		return errors.New("the storage is read-only")
	}
	return nil
}
