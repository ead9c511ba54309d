package agent

import (
	"sync"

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
