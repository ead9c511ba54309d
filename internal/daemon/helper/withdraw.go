package helper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// sequenceLead puts a withdrawal after every write that the agent can have attempted. If one of those still arrives,
// readers reject it as older.
const sequenceLead = 1 << 32

// WithdrawDeadline takes the watchdog's deadline out of the agent's last heartbeat, on each store for which counts
// is true. It succeeds if one of them has the result. No agent may run meanwhile.
func (b *Heartbeats) WithdrawDeadline(ctx context.Context, counts func(store string) bool) error {
	stores := b.config.Current().Heartbeat.Stores
	results := make(chan error, len(stores))
	for _, s := range stores {
		go func() {
			err := b.withdrawOn(ctx, s, counts)
			if err != nil {
				err = fmt.Errorf("store %s: %w", s.Name, err)
			}
			results <- err
		}()
	}
	errs := make([]error, len(stores))
	for i := range errs {
		errs[i] = <-results
	}
	if slices.Contains(errs, nil) {
		return nil
	}
	return errors.Join(append(errs, errors.New("no store has the withdrawal"))...)
}

func (b *Heartbeats) withdrawOn(ctx context.Context, s config.Store, counts func(store string) bool) error {
	dev, err := b.open(s) // The helper's own heartbeats go on through their device.
	if err != nil {
		return err
	}
	if closer, ok := dev.(io.Closer); ok {
		defer closer.Close() //nolint:errcheck // A completed write is on the store.
	}
	contents, err := dev.ReadAll(ctx)
	if err != nil {
		return err
	}
	if contents.Mirror != "" {
		return fmt.Errorf("it is on %s, where the other hosts may not see the withdrawal", contents.Mirror)
	}
	i := slices.IndexFunc(contents.Heartbeats, func(r storagebeat.RawHeartbeat) bool { return r.Host == b.host && r.Writer == storagebeat.WriterAgent })
	if i < 0 || !counts(contents.Identity.ID.String()) {
		return errors.New("the deadline does not rely on this store")
	}
	raw := contents.Heartbeats[i]
	last, err := storagebeat.DecodeAt(contents.Identity.ID, raw)
	switch {
	case err != nil:
		return err
	case last.Boot != b.boot:
		return errors.New("the agent's heartbeat is from another boot")
	case last.Watchdog == 0:
		return nil
	}
	if raw.Data, err = storagebeat.Encode(withoutDeadline(last, b.content())); err != nil {
		return err
	}
	return dev.Write(ctx, raw)
}

// withoutDeadline returns the successor of an agent's last heartbeat. Readers take it for new, so it repeats nothing
// that may have changed. It rules out no VM, and drops one only if the helper sees that it is gone (P1).
func withoutDeadline(last, helper storagebeat.Heartbeat) storagebeat.Heartbeat {
	last.Sequence += sequenceLead
	last.Watchdog, last.Master, last.Isolated, last.Releasing = 0, "", false, false
	vms := slices.Clone(helper.VMs)
	if !helper.Complete {
		vms = append(vms, last.VMs...)
	}
	slices.Sort(vms)
	last.VMs, last.Complete, last.MayDepart = slices.Compact(vms), false, true
	return last
}
