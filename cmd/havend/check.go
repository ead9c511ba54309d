package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"

	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
	buildversion "github.com/haven-ha/haven/internal/daemon/version"
	"github.com/haven-ha/haven/internal/sys/imagelock"
)

// realParts describes this host's agent, for the start and for the check.
func realParts(cfg *config.Config, name, bootID string, log *slog.Logger) (system.Real, error) {
	host, err := service.LocalHostID(cfg, name)
	return system.Real{
		Config: cfg, Host: host, BootIDFile: bootID, Version: buildversion.Of(version), Log: log.With("self", host),
		StoreChild: []string{"/proc/self/exe", storeChild}, LockChild: []string{"/proc/self/exe", lockChild},
		Images:        imagelock.NewChildren("/proc/self/exe", imageChild),
		ImageChild:    []string{"/proc/self/exe", imageChild},
		FenceLauncher: []string{"/proc/self/exe", fenceLauncher}, ConfigOptions: service.ConfigOptions(),
	}, err
}

// checkStart prints what would keep the agent from starting. It returns 0 if nothing
// would, 1 if something would, and 2 if the configuration cannot be read.
func checkStart(path, name, bootID string, asJSON bool, stdout io.Writer) int {
	report, err := config.Inspect(path, func(cfg *config.Config) error {
		parts, err := realParts(cfg, name, bootID, slog.New(slog.DiscardHandler))
		if err != nil {
			return err
		}
		return parts.Check()
	}, service.ConfigOptions()...)
	switch {
	case err != nil:
		fmt.Fprintln(stdout, "error:", err)
		return exitUsage
	case !asJSON:
		return report.Print(stdout)
	case json.NewEncoder(stdout).Encode(report) != nil:
		return exitFailed
	}
	return report.ExitCode()
}
