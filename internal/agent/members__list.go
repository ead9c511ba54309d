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

func (a *Agent) sortedHosts() *roster {
	a.roster.once.Do(func() { a.roster.all, a.roster.hypervisors = a.cfg.HostIDs(), a.cfg.Hypervisors() })
	return &a.roster
}

// hostIDs are all configured hosts, for reading only.
func (a *Agent) hostIDs() []haven.HostID { return a.sortedHosts().all }

// hypervisors are those of them that run VMs, for reading only.
func (a *Agent) hypervisors() []haven.HostID { return a.sortedHosts().hypervisors }

// apiAddress finds the API of a host.
func (a *Agent) apiAddress(host haven.HostID) (string, bool) {
	h, ok := a.cfg.Host(host)
	if !ok {
		return "", false
	}
	return netip.AddrPortFrom(h.Address, uint16(a.cfg.API.Port)).String(), true
}

// hostPort joins an address of the configuration with a port.
func hostPort(addr netip.Addr, port int) string {
	return net.JoinHostPort(addr.String(), strconv.Itoa(port))
}

// configFingerprint returns the fingerprint of the settings that all hosts must share.
func (a *Agent) configFingerprint() string { return a.configSHA }

func joinHosts(ids []haven.HostID) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = string(id)
	}
	return strings.Join(words, " and ")
}

// connectedFor is how long a host counts as connected after a report.
func (a *Agent) connectedFor() time.Duration {
	return max(2*time.Second, 3*a.cfg.Detection.ReportInterval)
}

// roles are those of the configured hosts.
func (a *Agent) roles() map[haven.HostID]haven.Role {
	all := map[haven.HostID]haven.Role{}
	for id, h := range a.cfg.Hosts {
		all[id] = h.Role
	}
	return all
}

func (a *Agent) large() bool { return len(a.hypervisors()) > manyReaders }

// manyReaders is how many hosts may all read the same heartbeats and report them to the master.
// A cluster with more hypervisors is large.
const manyReaders = 16
