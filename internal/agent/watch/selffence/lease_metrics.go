package selffence

import "github.com/haven-ha/haven/internal/obs/prom"

// measure registers the storage lease's metric.
func (l *Lease) measure(m *prom.Metrics) {
	m.GaugesFunc("lease_held", "1 while this host holds a storage lease that has not expired, 0 while fencing.lease is on but it does not. Absent while it is on standby.",
		nil, func(emit func(float64, ...string)) {
			if held, wanted := l.heldAndWanted(); held || wanted {
				emit(prom.Bool(held))
			}
		})
}

// heldAndWanted reports whether the ledger has this host's lease and its gate is open, and whether it should hold one.
func (l *Lease) heldAndWanted() (held, wanted bool) {
	declared := l.Report().Declare
	l.mu.Lock()
	defer l.mu.Unlock()
	return declared.Exists() && declared.Equal(l.in.Answer.Held), l.in.Term > 0 && !l.standby
}
