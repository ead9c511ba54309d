package consensus

import (
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

// RaiseLevel returns the command that raises the ledger level (the version of the ledger's format) once
// every host supports a higher one. It returns nil while a live host has not registered yet, because that
// host may run an older version, and while a rolling upgrade waits for 'haven roll confirm'.
func (nd *Node) RaiseLevel(s *ledger.State) []ledger.Command {
	level := s.CommonLevel()
	if level == s.Level || (s.Rollout != nil && s.Rollout.HoldsLevel) {
		return nil
	}
	for _, m := range nd.Gossip.Members() {
		if m.Trusted() && s.Hosts[m.Host] == nil {
			return nil
		}
	}
	nd.d.Log.Info("raising the ledger level, now that every host supports it", "level", level, "was", s.Level)
	return []ledger.Command{ledger.RaiseLevel{Level: level, At: time.Now()}}
}

// UpgradeStatus describes which hosts hold back a rolling upgrade. It returns an empty string if none do.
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
	if r := s.Rollout; len(old) == 0 && r != nil && r.HoldsLevel && !r.Active() {
		return "the hosts can still be downgraded; to enable the new version's features instead, run 'haven roll confirm'"
	}
	if len(old) == 0 {
		return ""
	}
	return fmt.Sprintf("in progress: the ledger stays at level %d, and new features are unavailable, until these hosts support level %d: %s",
		s.Level, newest, strings.Join(old, ", "))
}
