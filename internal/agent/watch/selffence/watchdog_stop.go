package selffence

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/storagebeat"
)

// Disarm requests that the device be disarmed, or cancels the request. It does not block.
func (k *Keeper) Disarm(wanted bool) {
	if k != nil {
		k.update(func(in *watchdog.Input) { in.Disarm = wanted })
	}
}

// DisarmPermanently is a Disarm that nothing cancels.
func (k *Keeper) DisarmPermanently() {
	if k != nil {
		k.update(func(*watchdog.Input) { k.ending = true })
	}
}

// StandbyReason returns why a configured watchdog is to be stopped for now, or "".
func (k *Keeper) StandbyReason() string {
	if k == nil || k.terms.Load() == nil {
		return ""
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.standby == "" && k.mirror != "" {
		return "its heartbeat stores are on " + k.mirror
	}
	return k.standby
}

// masterlessAfter is how long no master must have answered before a host decides on its own standby.
const masterlessAfter = 10 * time.Second

// standByIfLastHost stops the watchdog of a host that has outlived all others, and so has no master to ask for that
// (P12). As in any standby, a heartbeat first withdraws the deadline, so a wrong decision cannot make a proof false.
// The device is armed again when a master answers.
func (gd *Guard) standByIfLastHost(started time.Time) {
	k := gd.Watchdog
	masterless := min(time.Since(started), time.Since(gd.d.Evidence.LastAck().At)) >= masterlessAfter
	if masterless && k.Running() && gd.d.NobodyCouldTakeOver() {
		k.update(func(*watchdog.Input) { k.standby = cmp.Or(k.standby, "no other host could take over") })
	}
}

// noteMirrors stops a watchdog that no store can feed. One that an earlier version armed would otherwise reset the host
// whenever it has no master.
func (k *Keeper) noteMirrors(stores []storagebeat.Snapshot) {
	mirror := ""
	if len(stores) > 0 && !slices.ContainsFunc(stores, func(s storagebeat.Snapshot) bool { return s.Health.Mirror == "" }) {
		mirror = stores[0].Health.Mirror
	}
	k.mu.Lock()
	changed := mirror != k.mirror
	k.mu.Unlock()
	if changed {
		k.update(func(*watchdog.Input) { k.mirror = mirror })
	}
}

// Running reports whether the device runs, or is being opened.
func (k *Keeper) Running() bool { return k != nil && k.Out.Load().Record.Armed }

// LongestSilence returns how long the host survives without a master and a store.
func (k *Keeper) LongestSilence() time.Duration {
	if k == nil {
		return 0
	}
	r := k.Out.Load().Record
	return r.Silence + r.Timeout
}

// Disarmed reports whether the device is off.
func (k *Keeper) Disarmed() bool { return k == nil || k.Out.Load().State == watchdog.Off }

// DisarmLimit is how long a shutdown waits for the disarm, which first needs a report and its ledger
// entry, or a heartbeat.
const DisarmLimit = 3 * time.Second

// WaitDisarmed waits until the device is disarmed. On timeout the error gives the time until the host is
// reset.
func (k *Keeper) WaitDisarmed(ctx context.Context, limit time.Duration) error {
	if k == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		k.mu.Lock()
		changed := k.changed
		k.mu.Unlock()
		out := k.Out.Load()
		if !out.Record.Armed {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			left := out.Record.Timeout // this process pets for the last time when it exits
			if out.State == watchdog.Silent || out.State == watchdog.Orphan {
				left = max(0, out.Resets-k.boottime())
			}
			return fmt.Errorf("watchdog still armed: could not record the disarm in the ledger or on a store; this host may be RESET in %s unless the agent is started again or its helper reaches a store: %w",
				left.Round(time.Second), ctx.Err())
		}
	}
}
