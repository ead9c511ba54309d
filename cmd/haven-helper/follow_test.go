package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// The helper takes a new store, interval and host from the agent's cache, without a restart.
func TestFollowsTheCache(t *testing.T) {
	s := newSite(t, filepath.Join(t.TempDir(), "none"))
	old := s.store()
	s.start("")
	first := s.heartbeat(old, func(storagebeat.Heartbeat) bool { return true })

	other := &site{t: t, dir: t.TempDir()}
	added := other.store()
	cfg, err := config.Load(s.file)
	if err != nil {
		t.Fatal(err)
	}
	settings := cfg.Settings()
	for key, value := range map[string]string{
		"heartbeat.interval": "300ms", "hosts.h3.address": "127.0.0.9",
		"heartbeat.stores.0.name": "two", "heartbeat.stores.0.path": filepath.Join(other.dir, "store"),
	} {
		if settings, err = settings.Set(key, value); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(cfg.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := config.WriteCache(cfg.DataDir, config.Cache{Version: 2, Settings: settings}); err != nil {
		t.Fatal(err)
	}
	next, err := config.Load(s.file)
	if err != nil {
		t.Fatal(err)
	}
	if err := config.WriteSettled(cfg.DataDir, next.SettledMark()); err != nil {
		t.Fatal(err)
	}
	s.heartbeat(added, func(b storagebeat.Heartbeat) bool {
		return b.Interval == 300*time.Millisecond && b.State == first.State
	})
	if code, _, _ := s.get(fmt.Sprintf("/check-neighbour/127.0.0.9:%d", s.port)); code != 200 {
		t.Errorf("check of the new host = %d", code)
	}
}
