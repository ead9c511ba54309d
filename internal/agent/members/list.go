package members

import (
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// roster has the configured hosts, sorted once: each turn of the judge loop goes through
// them several times, and the configuration does not change while an agent runs.
type roster struct {
	once             sync.Once
	all, hypervisors []haven.HostID
}

func (l *List) sortedHosts() *roster {
	l.roster.once.Do(func() { l.roster.all, l.roster.hypervisors = l.d.Config.HostIDs(), l.d.Config.Hypervisors() })
	return &l.roster
}

// All are all configured hosts, for reading only.
func (l *List) All() []haven.HostID { return l.sortedHosts().all }

// Hypervisors are those of them that run VMs, for reading only.
func (l *List) Hypervisors() []haven.HostID { return l.sortedHosts().hypervisors }

// APIAddress finds the API of a host.
func (l *List) APIAddress(host haven.HostID) (string, bool) {
	h, ok := l.d.Config.Host(host)
	if !ok {
		return "", false
	}
	return netip.AddrPortFrom(h.Address, uint16(l.d.Config.API.Port)).String(), true
}

// HostPort joins an address of the configuration with a port.
func HostPort(addr netip.Addr, port int) string {
	return net.JoinHostPort(addr.String(), strconv.Itoa(port))
}

// ConfigFingerprint returns the fingerprint of the settings that all hosts must share.
func (l *List) ConfigFingerprint() string { return l.configSHA }

func JoinHosts(ids []haven.HostID) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = string(id)
	}
	return strings.Join(words, " and ")
}

// ConnectedFor is how long a host counts as connected after a report.
func (l *List) ConnectedFor() time.Duration {
	return max(2*time.Second, 3*l.d.Config.Detection.ReportInterval)
}

// Roles are those of the configured hosts.
func (l *List) Roles() map[haven.HostID]haven.Role {
	all := map[haven.HostID]haven.Role{}
	for id, h := range l.d.Config.Hosts {
		all[id] = h.Role
	}
	return all
}

func (l *List) Large() bool { return len(l.Hypervisors()) > ManyReaders }

// ManyReaders is how many hosts may all read the same heartbeats and report them to the master.
// A cluster with more hypervisors is large.
const ManyReaders = 16
