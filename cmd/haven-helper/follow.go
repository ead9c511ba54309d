package main

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/daemon/service"
)

// cacheCheck is how often the helper looks for new settings.
const cacheCheck = time.Second

// followCache applies each version of the settings that the agent saves, until ctx ends.
func followCache(ctx context.Context, live *config.Live, web *helper.Server, heartbeats *helper.Heartbeats, log *slog.Logger) {
	tick := time.NewTicker(cacheCheck)
	defer tick.Stop()
	var seen os.FileInfo
	var logged string // the last error
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		cfg := live.Current()
		heartbeats.AgentSettled(config.ReadSettled(cfg.DataDir))
		info, err := os.Stat(config.CachePath(cfg.DataDir))
		if err != nil || (seen != nil && os.SameFile(seen, info) && seen.ModTime().Equal(info.ModTime())) {
			continue
		}
		next, err := config.Load(cfg.File(), service.ConfigOptions()...)
		if err != nil {
			if err.Error() != logged {
				logged = err.Error()
				log.Error("cannot use the new settings; keeping the previous ones until the cause is fixed", "error", err)
			}
			continue
		}
		seen, logged = info, ""
		live.Set(next)
		web.SetNeighbours(helperAddresses(next))
		log.Info("settings applied", "version", next.Version())
	}
}

// helperAddresses returns the addresses of all helpers.
func helperAddresses(cfg *config.Config) (all []netip.AddrPort) {
	for _, id := range cfg.Hypervisors() {
		all = append(all, addrPort(cfg.Hosts[id].Address, cfg.Helper.Port))
	}
	return all
}
