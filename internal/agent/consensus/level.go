package consensus

import (
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

// RaiseLevel puts a newer level of the ledger in force once every host understands it.
// One that is there and has not registered yet may be an old one.
func (nd *Node) RaiseLevel(s *ledger.State) []ledger.Command {
	level := s.CommonLevel()
	if level == s.Level {
		return nil
	}
	for _, m := range nd.Gossip.Members() {
		if m.Trusted() && s.Hosts[m.Host] == nil {
			return nil
		}
	}
	nd.d.Log.Info("every host understands a newer level of the ledger", "level", level, "was", s.Level)
	return []ledger.Command{ledger.RaiseLevel{Level: level, At: time.Now()}}
}

// UpgradeStatus says what keeps the cluster from what its newer agents can do; empty when
// all are alike.
func UpgradeStatus(s *ledger.State) string {
	newest := s.Level
	for _, h := range s.Hosts {
		newest = max(newest, h.Level)
	}
	if newest == s.Level {
		return ""
	}
	var old []string
	for _, id := range s.HostIDs() {
		if h := s.Hosts[id]; h.Level < newest {
			old = append(old, strings.TrimSpace(fmt.Sprintf("%s %s", id, h.Version)))
		}
	}
	if len(old) == 0 {
		return ""
	}
	return fmt.Sprintf("under way: the ledger stays at level %d, and what is new waits, until these hosts have level %d: %s", s.Level, newest, strings.Join(old, ", "))
}
