package takeover

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/vmrestart"
)

const (
	// migrationWait is how long the step that recovers all guests waits for migrations to end.
	migrationWait = 10 * time.Second
	// automaticWait is how long the manager's own HA may show no activity before Haven steps in.
	automaticWait = 20 * time.Second
)

// deferredFor reports whether a call is still put off, counting from the first time that it was.
func (m *Machine) deferredFor(tr *track, d time.Duration) bool {
	if tr.deferredAt.IsZero() {
		tr.deferredAt = m.in.Now
	}
	return !m.reached(tr.deferredAt.Add(d))
}

// awaitsMigrations reports whether the step that recovers all guests should wait. The manager rolls
// back a migration once it has dropped the dead host's connection, and the step then covers that guest too.
func (m *Machine) awaitsMigrations(tr *track, elsewhere bool) bool {
	moving := slices.ContainsFunc(tr.answer.Guests, func(g vmrestart.Guest) bool { return g.Moving })
	return (moving || elsewhere) && m.deferredFor(tr, migrationWait)
}

// leftToManager reports whether a guest is left to the manager's own HA for now. A call could
// cancel that work. Its queue cannot be read, so it counts as busy while it works on any guest of the host.
func (m *Machine) leftToManager(g guest, p vmrestart.Progress) bool {
	if g.Call.N != 0 {
		return false
	}
	host := m.track(Key{Host: g.host.ID})
	if p.Phase == vmrestart.PhaseDone || p.Automatic && p.Phase == vmrestart.PhaseWorking {
		host.activeAt = m.in.Now
	}
	return p.Automatic && m.deferredFor(g.tr, stuckAfter) && (m.deferredFor(g.tr, automaticWait) || !m.reached(host.activeAt.Add(automaticWait)))
}
