package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// initialLevel returns the level of a new ledger: the newest one that all running agents support. If one of them does
// not answer, it may run the former version, and RaiseLevel decides later.
func (nd *Node) initialLevel(ctx context.Context) int {
	others := slices.DeleteFunc(nd.LiveHosts(), func(id haven.HostID) bool { return id == nd.d.Host })
	hellos := nd.askForHellos(ctx, others)
	if len(hellos) < len(others) {
		return ledger.MinLevel
	}
	level := ledger.Newest
	for _, h := range hellos {
		level = min(level, h.Level)
	}
	return max(level, ledger.MinLevel)
}

// RaiseToMinLevel raises an old ledger to the level that a master needs. It waits for no host: an agent that is too
// old for that level stops. The caller must lead, and must have applied the whole log and committed nothing since.
func (nd *Node) RaiseToMinLevel(ctx context.Context) error {
	var level, common int
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		level = s.Level
		common = s.CommonLevel()
	})
	if level >= ledger.MinLevel {
		return nil
	}
	nd.d.Log.Warn("raising the ledger level before acting as the master; agents that do not support it stop until they are upgraded",
		"level", ledger.MinLevel, "was", level)
	if common >= ledger.MinLevel {
		results, err := nd.Commit(ctx, ledger.RaiseLevel{Level: ledger.MinLevel, At: time.Now()})
		if err != nil {
			return err
		}
		return results[0]
	}
	state, err := nd.d.Ledger.SnapshotAtMinLevel()
	if err != nil {
		return err
	}
	return nd.Election.RestoreState(ctx, 0, state, string(nd.d.Host))
}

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
