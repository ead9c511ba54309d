package config_test

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

func TestVoteRank(t *testing.T) {
	c := config.Config{Hosts: map[haven.HostID]config.Host{"a": {}, "b": {Fencing: config.HostFencing{
		Storage: []string{"nas"}, Devices: map[string]config.Device{"nas": {Covers: haven.Coverage{Paths: []string{"/vms"}}}},
	}}}}
	c.Heartbeat.DurableStores = []string{"durable"}
	for want, s := range []config.Store{
		{Name: "durable", Path: "/other"},
		{Name: "durable", Path: "/vms/.haven"},
		{Name: "unchecked", Path: "/other"},
		{Name: "unchecked", Path: "/vms/.haven"},
	} {
		if got := c.VoteRank(s); got != want {
			t.Errorf("%s in %s has rank %d, want %d", s.Name, s.Path, got, want)
		}
	}
}
