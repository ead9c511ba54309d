package kdump

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery"
)

const (
	// maxMessageAge is how long a message shows a dump in progress. Senders repeat it at least every 10 s.
	maxMessageAge = 30 * time.Second
	// maxProofAge is how long after its arrival a message proves a crash. It is short so that the proof is
	// recorded, and the host's locks are released, before the host boots again.
	maxProofAge = 15 * time.Second
)

// Dump returns what the messages say about the boot in a host's view.
func (l *Listener) Dump(now time.Time, host haven.HostID, v *recovery.HostView) recovery.Dump {
	l.mu.Lock()
	m := l.heard[host]
	l.mu.Unlock()
	// A message from before the host fell silent was not sent by a crash kernel.
	if m.boot != v.Boot || now.Sub(m.lastAt) > min(maxMessageAge, v.SuspectedFor) {
		return recovery.Dump{}
	}
	proves := func(at time.Time) bool {
		recent := now.Sub(at) <= min(maxProofAge, v.SuspectedFor)
		return recent && v.Known(nil, now, 0).SilentSinceCrash(at, l.d.Config.Current().Detection.Silence)
	}
	d := recovery.Dump{Writing: true}
	switch {
	case proves(m.tokenAt):
		d.Proof = "its crash kernel sent the token of this boot"
	case l.d.Config.Current().Fencing.Kdump.TrustNetwork && proves(m.fenceKdumpAt):
		d.Proof = "fence_kdump_send reported a crash dump from its address, and fencing.kdump.trust_network is set"
	}
	return d
}
