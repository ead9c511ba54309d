package config

import (
	"slices"

	"github.com/haven-ha/haven"
)

// VoteStores returns the heartbeat stores that can cast the tie-breaking third vote in a cluster of two
// hosts.
func (c *Config) VoteStores() []Store {
	return slices.DeleteFunc(slices.Clone(c.Heartbeat.Stores), func(s Store) bool { return !s.CanVote() })
}

// VoteRank ranks a store as the third voter of two hosts; lower is better. Durable stores come first,
// because safety depends on durability. Next, stores that storage fencing does not cover are
// preferred, because a host that is cut off from the voting store cannot be the master alone.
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
