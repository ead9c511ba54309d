package members

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// These are values of settings.Request.Origin. Only a request with one of them may add or remove a host.
const (
	OriginJoin   = "join"
	OriginRemove = "host remove"
)

// Change is what a change of the settings does to the host list. At most one field is set.
type Change struct{ Added, Removed haven.HostID }

// CheckChange returns how the host list differs between two configurations, or an error if a
// change from that origin may not make this difference.
func CheckChange(from, to *config.Config, origin string) (Change, error) {
	var added, removed []haven.HostID
	for _, id := range to.HostIDs() {
		old, was := from.Hosts[id]
		switch now := to.Hosts[id]; {
		case !was:
			added = append(added, id)
		case old.Role != now.Role:
			return Change{}, fmt.Errorf("the role of host %s cannot change: its agent was started as a %s. %s", id, old.Role, holds.ChangeRole().For(id, ""))
		}
	}
	for _, id := range from.HostIDs() {
		if _, stays := to.Hosts[id]; !stays {
			removed = append(removed, id)
		}
	}
	switch {
	case len(added) > 0 && origin != OriginJoin:
		return Change{}, fmt.Errorf("host %s is not a member, and a change of the settings cannot add it: check the name, or run 'haven host add %[1]s'", added[0])
	case len(removed) > 0 && origin != OriginRemove:
		return Change{}, fmt.Errorf("host %s is a member, and a change of the settings cannot remove it: keep its section, or run 'haven host remove %[1]s'", removed[0])
	case len(added)+len(removed) > 1:
		return Change{}, fmt.Errorf("the host list changes by one host at a time, not by %s", plain.Join(slices.Concat(added, removed)))
	case len(added) == 1:
		return Change{Added: added[0]}, nil
	case len(removed) == 1:
		return Change{Removed: removed[0]}, nil
	}
	return Change{}, nil
}

// HostStatus is what the master knows of one listed host when the list is about to change.
type HostStatus struct {
	Host           haven.HostID
	Registered     bool // the ledger has it
	ConfirmedOff   bool // the host is confirmed off
	Connected      bool // the host reports to the master
	HasCurrentList bool // the host uses the current host list
	// JoinedInVersion is the version of the settings that added the host, or 0 if that is too long ago. RunningVersion is the
	// version that the host last reported to be using, or 0.
	JoinedInVersion, RunningVersion uint64
}

// CheckLastChangeApplied returns why the host list cannot change yet, or nil.
//
// If two lists differ by one host, any majority of the first overlaps any majority of the second. That is
// not so if they differ by two hosts, so the previous change must have spread before the next is made.
// Every connected host must use the current list, and the connected hosts must be at least half of those
// that are registered and not confirmed off. Exactly half is enough, because the master's half has the Raft quorum.
func CheckLastChangeApplied(hosts []HostStatus, c Change) error {
	counted, current := 0, 0
	for _, h := range hosts {
		switch {
		case h.Host == c.Removed && !h.Registered:
			return nil // A host that never registered was not counted in any majority.
		case !h.Registered && c.Added != "":
			return fmt.Errorf("host %s has joined, and its agent has not started yet: start it, or run 'haven host remove %[1]s'", h.Host)
		}
	}
	for _, h := range hosts {
		switch {
		case !h.Registered || h.ConfirmedOff:
			continue
		case h.Connected && !h.HasCurrentList:
			return fmt.Errorf("host %s does not run the present host list yet; see 'haven config show'", h.Host)
		case h.Connected:
			current++
		}
		counted++
	}
	if 2*current < counted {
		return fmt.Errorf("only %d of %d hosts report to the master: bring more back, or confirm those that are off with 'haven fence confirm'", current, counted)
	}
	return nil
}

// CheckStranded returns an error if the host to be removed is the last member that some disconnected host
// knows of. On its return, the disconnected host would have no member to fetch the current list from.
// The check does not apply if both hosts are confirmed off.
func CheckStranded(hosts []HostStatus, c Change) error {
	i := slices.IndexFunc(hosts, func(h HostStatus) bool { return h.Host == c.Removed })
	if i < 0 {
		return nil
	}
	leaves := hosts[i]
	for _, away := range hosts {
		knows := func(h HostStatus) bool {
			return h.Host != away.Host && h.JoinedInVersion <= max(away.JoinedInVersion, away.RunningVersion)
		}
		if away.Connected || !away.Registered || (away.ConfirmedOff && leaves.ConfirmedOff) || !knows(leaves) {
			continue
		}
		if others := func(h HostStatus) bool { return h.Host != leaves.Host && knows(h) }; !slices.ContainsFunc(hosts, others) {
			return fmt.Errorf("host %s is away, and may know no other member than %s: bring it back or remove it first", away.Host, leaves.Host)
		}
	}
	return nil
}
