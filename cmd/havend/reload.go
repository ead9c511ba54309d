package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
)

// reloadable is the part of the agent that reloads its secrets.
type reloadable interface {
	Reload(configuration error) (problems []error)
}

// reloader handles SIGHUP.
type reloader struct {
	path    string
	running *config.Config
	agent   reloadable
	log     *slog.Logger
}

// run reloads at each signal, until the context ends.
func (r reloader) run(ctx context.Context, signals <-chan os.Signal) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
		}
		service.Notify(r.log, service.Reloading())
		r.agent.Reload(r.checkConfigFile())
		service.Notify(r.log, service.Ready)
	}
}

// checkConfigFile validates the current configuration file, and logs the changed keys that take effect only
// after a restart.
func (r reloader) checkConfigFile() error {
	next, err := config.Load(r.path, service.ConfigOptions()...)
	if err != nil {
		return err
	}
	for _, w := range next.Warnings {
		r.log.Warn("configuration", "warning", w.String())
	}
	keys := slices.DeleteFunc(r.running.Changes(next), func(key string) bool { return next.Managed() && config.Within(key, "allowed_programs") })
	if len(keys) > 0 {
		r.log.Warn("the configuration has changed; restart this agent for these keys to take effect", "count", len(keys), "keys", formatKeys(keys))
	}
	return nil
}

// maxLoggedKeys bounds the number of keys in one log line.
const maxLoggedKeys = 20

func formatKeys(keys []string) string {
	if len(keys) <= maxLoggedKeys {
		return strings.Join(keys, " ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(keys[:maxLoggedKeys], " "), len(keys)-maxLoggedKeys)
}
