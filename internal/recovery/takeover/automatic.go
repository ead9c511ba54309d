package takeover

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/vmrestart"
)

const (
	// migrationWait is how long Haven waits for migrations to end before a call that makes the cloud manager recover
	// all guests of a host at once.
	migrationWait = 10 * time.Second
	// automaticWait is how long the manager's own HA may show no activity before Haven steps in.
	automaticWait = 20 * time.Second
)

// deferredFor reports whether a call should still be postponed: it returns true until d has passed since the call
// was first postponed.
func (m *Machine) deferredFor(tr *track, d time.Duration) bool {
	if tr.deferredAt.IsZero() {
		tr.deferredAt = m.in.Now
	}
	return !m.reached(tr.deferredAt.Add(d))
}

// awaitsMigrations reports whether to postpone the call that recovers all guests, because a guest is migrating or,
// with elsewhere, is present on another host. The manager rolls a migration back once it has dropped its
// connection to the dead host. The call then covers that guest too.
func (m *Machine) awaitsMigrations(tr *track, elsewhere bool) bool {
	moving := slices.ContainsFunc(tr.answer.Guests, func(g vmrestart.Guest) bool { return g.Moving })
	return (moving || elsewhere) && m.deferredFor(tr, migrationWait)
}

// leftToManager reports whether a guest is left to the manager's own HA for now, because a call from Haven could
// cancel that work. Haven cannot read the manager's queue, so it assumes that the guest is queued for as long as
// the manager works on any guest of the same host.
func (m *Machine) leftToManager(g guest, p vmrestart.Progress) bool {
	if g.Call.N != 0 {
		return false
	}
	host := m.track(Key{Host: g.host.ID})
	if p.Phase == vmrestart.PhaseDone || (p.Automatic && p.Phase == vmrestart.PhaseWorking) {
		host.activeAt = m.in.Now
	}
	if !p.Automatic || !m.deferredFor(g.tr, stuckAfter) {
		return false
	}
	return m.deferredFor(g.tr, automaticWait) || !m.reached(host.activeAt.Add(automaticWait))
}
