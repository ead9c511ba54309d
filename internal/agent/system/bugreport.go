package system

import (
	"context"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/agent/operator/bugreport"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/pending"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/systemd"
)

// ExamineTimeout bounds the doctor's checks on a host without an agent.
const ExamineTimeout = 12 * time.Second

func hostLogs() bugreport.Logs {
	return bugreport.Logs{Haven: systemd.Journal, Libvirt: systemd.LibvirtJournal, VMDir: "/var/log/libvirt/qemu"}
}

// BugReport prepares a report without the agent. The configuration file may be invalid.
func (r Real) BugReport(file string) bugreport.AgentlessCollector {
	dataDir := config.LastDataDir(file)
	alone := bugreport.AgentlessCollector{
		Host: r.Host, Version: r.Version, Machine: diagnose.NewMachine("/"), Logs: hostLogs(),
		DefinitionDirs: []string{"/etc/libvirt/qemu", "/run/libvirt/qemu"},
	}
	if cfg, err := config.Load(file, r.ConfigOptions...); err == nil {
		alone.Config, dataDir = cfg, cfg.DataDir
	} else {
		alone.SalvagedSecrets = config.SalvageSecrets(file, dataDir)
	}
	alone.Recordings = flight.Dir(filepath.Join(dataDir, flightName))
	alone.Audit = func() error { return r.auditReport(dataDir) }
	alone.RunDoctor = func(ctx context.Context) doctor.Report {
		ctx, cancel := context.WithTimeout(ctx, ExamineTimeout)
		defer cancel()
		seen := r.CollectFacts(ctx, file)
		for i := range seen.Facts {
			seen.Facts[i].NoAgent = "this report was made without it"
		}
		return doctor.Examine(seen)
	}
	return alone
}

// auditReport leaves an audit entry, which the agent hands to the master after its next start.
func (r Real) auditReport(dataDir string) error {
	unlock, err := lockDir(dataDir)
	if err != nil {
		return err
	}
	defer func() { _ = unlock() }() // The process ends soon.
	queue, err := pending.Open(filepath.Join(dataDir, pendingName))
	if err != nil {
		return err
	}
	return queue.Put(ledger.Act{
		By: api.ByLocal, Role: string(pki.RoleAdmin), At: time.Now(), What: "GET " + client.PathBugReport, Agent: r.Host, Outcome: ledger.OutcomeDone,
	})
}
