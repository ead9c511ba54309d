package agent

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

func (l *membersList) sortedHosts() *roster {
	l.roster.once.Do(func() { l.roster.all, l.roster.hypervisors = l.d.Config.HostIDs(), l.d.Config.Hypervisors() })
	return &l.roster
}

// hostIDs are all configured hosts, for reading only.
func (l *membersList) hostIDs() []haven.HostID { return l.sortedHosts().all }

// hypervisors are those of them that run VMs, for reading only.
func (l *membersList) hypervisors() []haven.HostID { return l.sortedHosts().hypervisors }

// apiAddress finds the API of a host.
func (l *membersList) apiAddress(host haven.HostID) (string, bool) {
	h, ok := l.d.Config.Host(host)
	if !ok {
		return "", false
	}
	return netip.AddrPortFrom(h.Address, uint16(l.d.Config.API.Port)).String(), true
}

// hostPort joins an address of the configuration with a port.
func hostPort(addr netip.Addr, port int) string {
	return net.JoinHostPort(addr.String(), strconv.Itoa(port))
}

// configFingerprint returns the fingerprint of the settings that all hosts must share.
func (l *membersList) configFingerprint() string { return l.configSHA }

func joinHosts(ids []haven.HostID) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = string(id)
	}
	return strings.Join(words, " and ")
}

// connectedFor is how long a host counts as connected after a report.
func (l *membersList) connectedFor() time.Duration {
	return max(2*time.Second, 3*l.d.Config.Detection.ReportInterval)
}

// roles are those of the configured hosts.
func (l *membersList) roles() map[haven.HostID]haven.Role {
	all := map[haven.HostID]haven.Role{}
	for id, h := range l.d.Config.Hosts {
		all[id] = h.Role
	}
	return all
}

func (l *membersList) large() bool { return len(l.hypervisors()) > manyReaders }

// manyReaders is how many hosts may all read the same heartbeats and report them to the master.
// A cluster with more hypervisors is large.
const manyReaders = 16
