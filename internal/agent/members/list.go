package members

import (
	"net/netip"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// ManyReaders is how many hosts may all read the same heartbeats and report them to the master.
// A cluster with more hypervisors is large.
const ManyReaders = 16

// roster caches the sorted host IDs. Each detection pass reads them several times, and the configuration
// does not change while an agent runs.
type roster struct {
	once             sync.Once
	all, hypervisors []haven.HostID
}

func (l *List) sortedHosts() *roster {
	l.roster.once.Do(func() {
		l.roster.all, l.roster.hypervisors = l.d.Config.Current().HostIDs(), l.d.Config.Current().Hypervisors()
	})
	return &l.roster
}

// All returns all configured hosts, sorted. The caller must not modify the slice.
func (l *List) All() []haven.HostID { return l.sortedHosts().all }

// Hypervisors returns the hosts that run VMs, sorted. The caller must not modify the slice.
func (l *List) Hypervisors() []haven.HostID { return l.sortedHosts().hypervisors }

// APIAddress returns the address and port of a host's API, or false if the host is not configured.
func (l *List) APIAddress(host haven.HostID) (string, bool) {
	h, ok := l.d.Config.Current().Host(host)
	if !ok {
		return "", false
	}
	return netip.AddrPortFrom(h.Address, uint16(l.d.Config.Current().API.Port)).String(), true
}

// ConfigFingerprint returns the fingerprint of the settings that all hosts must share.
func (l *List) ConfigFingerprint() string { return l.fingerprint }

// ConnectedFor is how long a host counts as connected after a report.
func (l *List) ConnectedFor() time.Duration {
	return max(2*time.Second, 3*l.d.Config.Current().Detection.ReportInterval)
}

// Roles returns the role of each configured host.
func (l *List) Roles() map[haven.HostID]haven.Role {
	all := map[haven.HostID]haven.Role{}
	for id, h := range l.d.Config.Current().Hosts {
		all[id] = h.Role
	}
	return all
}

// Large reports whether the cluster has more than ManyReaders hypervisors.
func (l *List) Large() bool { return len(l.Hypervisors()) > ManyReaders }
