package ledger

import (
	"maps"
	"time"

	"github.com/haven-ha/haven"
)

// JoinShutdown adds a hypervisor's new boot to the cluster shutdown that began at Begun.
type JoinShutdown struct {
	Begun time.Time    `json:"begun"`
	Host  haven.HostID `json:"host"`
	Boot  haven.BootID `json:"boot"`
}

func (JoinShutdown) kind() string { return "join-shutdown" }
func (JoinShutdown) since() int   { return joinShutdownLevel }

func (c JoinShutdown) apply(s *State, _ Position) error {
	if !s.Shutdown.GoingDown() || !s.Shutdown.At.Equal(c.Begun) {
		return reject("that cluster shutdown is not in progress")
	}
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	next := *s.Shutdown
	next.Boots = map[haven.HostID]haven.BootID{}
	maps.Copy(next.Boots, s.Shutdown.Boots)
	next.Boots[c.Host] = c.Boot
	s.Shutdown = &next
	return nil
}
