package config

import "slices"

// VoteStores returns the stores that can be the third voter of two hosts.
func (c *Config) VoteStores() []Store {
	return slices.DeleteFunc(slices.Clone(c.Heartbeat.Stores), func(s Store) bool { return !s.CanVote() })
}
