package config

import (
	"slices"

	"github.com/haven-ha/haven"
)

// VoteStores returns the stores that can be the third voter of two hosts.
func (c *Config) VoteStores() []Store {
	return slices.DeleteFunc(slices.Clone(c.Heartbeat.Stores), func(s Store) bool { return !s.CanVote() })
}

// VoteRank orders the stores for the vote, lowest first. Durability counts most, because safety depends
// on it. Next comes that no storage cut covers the store: a host that is cut off from it cannot lead alone.
func (c *Config) VoteRank(s Store) (rank int) {
	if !slices.Contains(c.Heartbeat.DurableStores, s.Name) {
		rank = 2
	}
	for _, h := range c.Hosts {
		for _, name := range h.Fencing.Storage {
			if h.Fencing.Devices[name].Covers.Includes(haven.WriteTarget{Path: s.Path}) {
				return rank + 1
			}
		}
	}
	return rank
}
