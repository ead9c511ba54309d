package bugreport

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/obs/redact"
)

const agentlessTimeout = 40 * time.Second

// AgentlessCollector collects a bug report on a host whose agent does not answer.
type AgentlessCollector struct {
	Host    haven.HostID
	Version string
	Config  *config.Config // nil if it cannot be loaded
	// SalvagedSecrets has the secrets that could be extracted from a configuration that does not load, so that they
	// are still removed from the report.
	SalvagedSecrets []string
	Machine         *diagnose.Machine
	Logs            Logs
	Recordings      flight.Disk
	// DefinitionDirs have libvirt's XML files, which are read only for their passwords.
	DefinitionDirs []string
	RunDoctor      func(context.Context) doctor.Report
	// Audit saves the report's audit entry.
	Audit func() error
}

// Collect returns the host's part of a report.
func (a AgentlessCollector) Collect(ctx context.Context) client.BugReportPart {
	ctx, cancel := context.WithTimeout(ctx, agentlessTimeout)
	defer cancel()
	var unread error
	scrubber := func(context.Context) *redact.Scrubber {
		var secrets []string
		secrets, unread = a.secrets()
		return redact.NewScrubber(secrets...)
	}
	co := New(Deps{Host: a.Host, Version: a.Version, Machine: a.Machine})
	return co.collect(ctx, "hosts/"+string(a.Host), client.MaxBugReportBytes-client.BugReportSummaryBytes, scrubber, func(b *bundle) {
		b.noteOmission("a complete search for the cluster's passwords in the logs", unread)
		b.addJSON("versions.json", co.systemVersions())
		if a.Config != nil {
			b.addJSON("settings.json", maskedSettings(a.Config))
		}
		b.addLogs(ctx, a.Logs)
		b.addJSON("doctor.json", a.RunDoctor(ctx))
		b.noteOmission(auditEntry, a.Audit())
		b.addRecordings(ctx, a.Recordings)
	})
}

// secrets returns the secrets that can be read, and an error if some of the cluster's cannot.
func (a AgentlessCollector) secrets() (all []string, err error) {
	for _, dir := range a.DefinitionDirs {
		files, _ := filepath.Glob(filepath.Join(dir, "*.xml")) // The pattern is valid.
		for _, file := range files {
			if xml, err := os.ReadFile(file); err == nil {
				all = append(all, consolePasswords(xml)...)
			}
		}
	}
	if a.Config == nil {
		return append(all, a.SalvagedSecrets...), errors.New("the configuration cannot be loaded")
	}
	held, err := a.Config.CachedSecrets(slog.New(slog.DiscardHandler))
	return append(all, a.Config.SecretValues(held)...), errors.Join(err, a.Config.NeedsCredentials())
}
