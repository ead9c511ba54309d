package members

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// MaxHeartbeatReaders is how many hosts may all read the same heartbeats and report them to the master.
// A cluster with more hypervisors is large.
const MaxHeartbeatReaders = 16

// roster caches what is derived from one configuration. Each detection pass reads it several times.
type roster struct {
	config           *config.Config
	all, hypervisors []haven.HostID
	fingerprint      func() string
}

func (l *List) current() *roster {
	cfg := l.d.Config.Current()
	r := l.roster.Load()
	if r == nil || r.config != cfg {
		r = &roster{config: cfg, all: cfg.HostIDs(), hypervisors: cfg.Hypervisors(), fingerprint: sync.OnceValue(cfg.Fingerprint)}
		l.roster.Store(r)
	}
	return r
}

// All returns all configured hosts, sorted. The caller must not modify the slice. Two calls may
// return different lists.
func (l *List) All() []haven.HostID { return l.current().all }

// Hypervisors returns the hosts that run VMs, like All.
func (l *List) Hypervisors() []haven.HostID { return l.current().hypervisors }

// Has reports whether a host is configured.
func (l *List) Has(host haven.HostID) bool {
	_, ok := l.d.Config.Current().Hosts[host]
	return ok
}

// Unstarted returns the host that has joined and whose agent has never registered, or "". There is at most
// one such host, because further joins are refused until it registers. An agent without a current copy of
// the ledger returns "". Do not call Unstarted from a Ledger.View callback.
func (l *List) Unstarted() (host haven.HostID) {
	r := l.current()
	if !r.config.Managed() {
		return ""
	}
	l.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		// A former voter keeps an old copy of the ledger.
		if len(s.Hosts) != len(r.all)-1 || s.Settings.Stamp().Version < r.config.Version() {
			return
		}
		if missing := Unregistered(r.all, s); len(missing) == 1 && missing[0] != l.d.Host {
			host = missing[0]
		}
	})
	return host
}

// WithoutUnstarted returns hosts without the one that Unstarted names. It does not modify hosts.
func (l *List) WithoutUnstarted(hosts []haven.HostID) []haven.HostID {
	return Without(hosts, l.Unstarted())
}

// Unregistered returns those of the hosts that the ledger does not have.
func Unregistered(hosts []haven.HostID, s *ledger.State) (missing []haven.HostID) {
	for _, id := range hosts {
		if s.Hosts[id] == nil {
			missing = append(missing, id)
		}
	}
	return missing
}

// Without returns a sorted list without one host. It does not modify the list.
func Without(hosts []haven.HostID, host haven.HostID) []haven.HostID {
	if i, ok := slices.BinarySearch(hosts, host); ok {
		return slices.Concat(hosts[:i], hosts[i+1:])
	}
	return hosts
}

// APIAddress returns the address and port of a host's API, or false if the host is not configured.
func (l *List) APIAddress(host haven.HostID) (string, bool) {
	cfg := l.d.Config.Current()
	h, ok := cfg.Host(host)
	if !ok {
		return "", false
	}
	return netip.AddrPortFrom(h.Address, uint16(cfg.API.Port)).String(), true
}

// ConfigFingerprint returns the fingerprint of the settings that all hosts must share.
func (l *List) ConfigFingerprint() string { return l.current().fingerprint() }

// ConnectedTimeout is how long a host counts as connected after a report.
func (l *List) ConnectedTimeout() time.Duration {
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

// Large reports whether the cluster has more than MaxHeartbeatReaders hypervisors.
func (l *List) Large() bool { return len(l.Hypervisors()) > MaxHeartbeatReaders }
