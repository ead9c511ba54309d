package master

import (
	"testing"

	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// No more migrations start than the source's libvirtd runs at once. The others would be queued there while their
// timeout runs.
func TestMigrationsPerHostAreCappedAtLibvirtLimit(t *testing.T) {
	for chosen, want := range map[int]int{1: 1, libvirt.MostMigrations: libvirt.MostMigrations, 16: libvirt.MostMigrations} {
		cfg := &config.Config{Migration: config.Migration{PerHost: chosen}}
		rn := New(Deps{Config: config.NewLive(cfg), Hosts: members.New(members.Deps{Config: config.NewLive(cfg)}), Power: &power.Devices{}}).Reconciler

		if got := rn.RecoveryConfig().MovesPerHost; got != want {
			t.Errorf("max_per_host %d: %d at once, want %d", chosen, got, want)
		}
	}
}
