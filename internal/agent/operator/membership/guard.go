package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// Guard validates what a proposed change of the settings does to the host list. If the change is valid but
// must wait until the hosts have caught up, the error wraps [haven.ErrUnavailable].
func (k *Keeper) Guard(_ context.Context, p *settings.Proposal) error {
	change, err := members.CheckChange(p.Old, p.New, p.Origin)
	if err != nil {
		return api.Refused("%s", err)
	}
	if change == (members.Change{}) {
		return nil
	}
	k.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { err = checkLedger(s, change, p) })
	if err != nil {
		return err
	}
	hosts := k.hostStatuses(p.Old.HostIDs())
	if err := members.CheckStranded(hosts, change); err != nil {
		return api.Refused("%s", err)
	}
	if err := members.CheckLastChangeApplied(hosts, change); err != nil && !p.DryRun {
		return fmt.Errorf("the host list cannot change yet: %w: %w", err, haven.ErrUnavailable)
	}
	return nil
}

// checkLedger refuses a change that would make the host list disagree with the ledger: adding a name that
// the ledger still has, or removing a host from the settings while it stays in the ledger.
func checkLedger(s *ledger.State, c members.Change, p *settings.Proposal) error {
	leavesLedger := slices.ContainsFunc(p.ExtraCommands, func(cmd ledger.Command) bool {
		r, ok := cmd.(ledger.RemoveHost)
		return ok && r.Host == c.Removed
	})
	switch {
	case s.Hosts[c.Added] != nil:
		return api.Refused("the ledger still has an earlier host %s: run 'haven host remove %[1]s' first", c.Added)
	case s.Hosts[c.Removed] != nil && !leavesLedger && !p.DryRun:
		return api.Refused("the agent of host %s has started: run 'haven host remove %[1]s'", c.Removed)
	}
	return nil
}

// hostStatuses returns for each host whether it is registered and connected, and which version of the
// settings it runs.
func (k *Keeper) hostStatuses(hosts []haven.HostID) []members.HostStatus {
	runs := map[haven.HostID]uint64{}
	for _, h := range k.d.Settings.Hosts() {
		runs[h.Host] = h.Version
	}
	connected := k.d.Evidence.Connected(time.Now().Add(-k.d.Hosts.ConnectedTimeout()))
	all := make([]members.HostStatus, len(hosts))
	k.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		since, joined := hostListVersion(s.Settings), joinVersions(s.Settings)
		for i, id := range hosts {
			h := s.Hosts[id]
			_, reports := slices.BinarySearch(connected, id)
			all[i] = members.HostStatus{
				Host: id, Registered: h != nil, ConfirmedOff: h != nil && h.ConfirmedOff(), Connected: reports,
				HasCurrentList: runs[id] >= since, JoinedInVersion: joined[id], RunningVersion: runs[id],
			}
		}
	})
	return all
}

// hostListVersion returns the version of the settings in which the host list last changed. If the history does
// not go back that far, it returns the oldest version in the history.
func hostListVersion(s *ledger.Settings) uint64 {
	if s == nil {
		return 0
	}
	since := s.Version
	for _, r := range slices.Backward(s.History) {
		since = r.Version
		if r.From == 0 || slices.ContainsFunc(r.Changes, changesList) {
			break
		}
	}
	return since
}

// joinVersions returns the version that last added or removed each host, as far as the history goes.
func joinVersions(s *ledger.Settings) map[haven.HostID]uint64 {
	joined := map[haven.HostID]uint64{}
	if s == nil {
		return joined
	}
	for _, r := range s.History {
		for _, c := range r.Changes {
			if id, _, _ := config.SplitHostKey(c.Key); changesList(c) {
				joined[id] = r.Version
			}
		}
	}
	return joined
}

// changesList reports whether a change adds or removes a host. Every host has an address.
func changesList(c ledger.SettingChange) bool {
	_, key, ofHost := config.SplitHostKey(c.Key)
	return ofHost && key == "address" && (c.Old == "" || c.New == "")
}
