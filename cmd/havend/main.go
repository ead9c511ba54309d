// Some BMCs have certificates with a negative serial number. "go install" of a released
// version ignores the same setting in go.mod.
//
//go:debug x509negativeserial=1

// Havend is the agent that runs on every host of a Haven cluster.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/membership"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/daemon/stdflag"
	"github.com/haven-ha/haven/internal/daemon/stores"
	buildversion "github.com/haven-ha/haven/internal/daemon/version"
	"github.com/haven-ha/haven/internal/sys/fdhold"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// version is set by the linker in a release build.
var version string

const about = "havend is Haven's agent. It runs on every host of the cluster, usually as\nhavend.service. Use 'haven' to inspect and operate the cluster."

// storeChild is the hidden argument of a store's child process.
const storeChild = "store-child"

// fenceLauncher is the hidden argument of the child process that starts fence programs.
const fenceLauncher = "fence-program"

// lockChild is the hidden argument of the child process that tests locks on shared storage.
const lockChild = "lock-child"

// holdWatchdog is the hidden argument of haven-watchdog.service.
const holdWatchdog = "hold-watchdog"

// Exit codes, beside those of config.Check.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == storeChild {
		return storagebeat.ChildMain(args[1:], os.Stdin, os.Stdout, stores.Types()...)
	}
	if len(args) > 0 && args[0] == fenceLauncher {
		return command.Launch(args[1:], os.Environ(), stderr)
	}
	if len(args) > 0 && args[0] == lockChild {
		return exitCode(diagnose.LockChildMain(os.Stdin, stdout), stderr)
	}
	if len(args) > 0 && args[0] == imageChild {
		return exitCode(imagelock.Files{}.ChildMain(context.Background(), args[1:], os.Stdin, stdout), stderr)
	}
	if len(args) == 2 && args[0] == imageKeeper {
		return runImageKeeper(args[1], os.Stdin, stdout)
	}
	if len(args) == 3 && args[0] == libvirtHook {
		return runHook(args[1], args[2], os.Stdin, stderr)
	}
	if len(args) == 3 && args[0] == handover.ReleaseArg {
		return exitCode(system.ReleaseVMs(context.Background(), handover.AutostartScope(args[1]), args[2], stdout), stderr)
	}
	if len(args) == 2 && args[0] == handover.GateArg {
		return exitCode(system.OperateGate(handover.GateAction(args[1]), stdout), stderr)
	}
	if len(args) == 2 && args[0] == handover.ReportArg {
		return exitCode(printBugReport(args[1], stdout), stderr)
	}
	if len(args) > 0 && args[0] == holdWatchdog {
		stop := make(chan os.Signal, 1)
		signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
		go service.LockProgram(slog.New(slog.NewTextHandler(stderr, nil))) // The first request must not wait for the disk.
		return exitCode(fdhold.RunService(os.Getenv, stop, stderr), stderr)
	}
	return runFlags(args, stdout, stderr)
}

// runFlags handles a command line without a hidden argument.
func runFlags(args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("havend", flag.ContinueOnError)
	path := flags.String("config", "/etc/haven/haven.yaml", "configuration `file` of the cluster")
	name := flags.String("host", "", "`name` of this host in the hosts section (default: its hostname)")
	bootID := flags.String("boot-id", "", "`file` with the ID of this boot (default: the kernel's)")
	check := flags.Bool("check", false, "check the configuration and run the start-up without opening ports or changing files, then exit")
	asJSON := flags.Bool("json", false, "with --check: print the result as JSON, for 'haven config check'")
	gate := flags.String("boot-gate", "", "stop libvirt from autostarting the protected VMs listed in the agent's data `directory`, and exit; runs at boot, before libvirt")
	unfence := flags.Bool("unfence", false, "restore this host's storage access through fence devices such as fence_scsi, and exit; runs once per boot, before VMs start")
	kdumpToken := flags.Bool("kdump-token", false, "print the kernel parameter that lets a crash kernel report this boot's crash, and exit")
	giveBack := flags.Bool("give-back", false, "restore libvirt's autostart of this host's VMs, and exit; only for a cluster that has ended, and part of 'haven reset'")
	recoverBy := flags.String("recover-quorum", "", "make this host the only voter after most voters are permanently lost; stop the agent first, and give your `name` for the audit log; asks for confirmation")
	drop := flags.String("drop-hosts", "", "remove these comma-separated `hosts` from this host's copy of the settings after all voters are lost; stop the agent first")
	allow := flags.String("allow-start", "", "override the start guard for the next start of the VM with this `UUID` on this host, and exit; needs no agent or master, and is audited")
	reason := flags.String("reason", "", "with --allow-start: `text` for the audit log")
	var destroy *string // An empty name must not start the agent.
	flags.Func("destroy-copy", "destroy this host's copy of the VM with this `name` or UUID, and exit; unlike with virsh, another copy keeps access to the disks; needs no agent or master",
		func(vm string) error { destroy = &vm; return nil })
	removable := flags.Bool("removable", false, "check whether Haven can be uninstalled from this host; exits with 1 while the host has protected VMs or a storage lease, or is in a cluster with others")
	examine := flags.Bool("examine", false, "inspect this host without a running agent, print the results as JSON, and exit; used by 'haven doctor'")
	showVersion := flags.Bool("version", false, "print the version and exit")
	if code, ok := stdflag.Parse(flags, about, args, stdout, stderr); !ok {
		return code
	}
	switch {
	case *showVersion:
		fmt.Fprintln(stdout, buildversion.Of(version))
		return exitOK
	case *gate != "":
		return exitCode(system.BootGate(*gate, libvirt.SystemBootFiles(), stdout), stderr)
	case *allow != "" || *reason != "":
		return exitCode(allowStart(*path, *allow, *reason, stdout), stderr)
	case destroy != nil:
		return exitCode(destroyCopy(*path, *destroy, stdout), stderr)
	case *removable:
		return exitCode(system.CheckUninstall(*path), stderr)
	case *check:
		return checkStart(*path, *name, *bootID, *asJSON, stdout)
	case *examine:
		return exitCode(printFacts(*path, *name, stdout), stderr)
	}
	cfg, err := system.LoadConfig(context.Background(), *path, service.ConfigOptions()...)
	if err != nil {
		fmt.Fprintln(stderr, err)
		return exitFailed
	}
	if *giveBack {
		return exitCode(system.RestoreAutostart(context.Background(), cfg, stdout), stderr)
	}
	if *kdumpToken {
		return exitCode(printKdumpToken(cfg, *name, *bootID, stdout), stderr)
	}
	if *unfence {
		return exitCode(unfenceHost(cfg, *name, *bootID, stderr), stderr)
	}
	if *drop != "" {
		return exitCode(dropHosts(cfg, *name, *drop, stdout), stderr)
	}
	if *recoverBy != "" {
		return exitCode(recoverQuorum(cfg, *name, *recoverBy, stdout, stderr), stderr)
	}
	return runAgent(cfg, *path, *name, *bootID, stderr)
}

// runAgent runs the agent and returns the exit code.
func runAgent(cfg *config.Config, path, name, bootID string, stderr io.Writer) int {
	if err := service.CheckMember(cfg.DataDir); err != nil {
		fmt.Fprintln(stderr, "havend:", err)
		return service.ExitRemoved
	}
	service.LimitResourceUse(4) // Planning for thousands of VMs, or a flood of handshakes, must not delay failure detection.
	log := service.NewLog(cfg.Log, stderr)
	for _, w := range cfg.Warnings {
		log.Warn("configuration", "warning", w.String())
	}
	if host, err := service.LocalHostID(cfg, name); err == nil { // Otherwise serve fails.
		if cfg, err = system.RefreshAddress(context.Background(), cfg, host, service.ConfigOptions()...); err != nil {
			log.Warn("no interface has this host's address, and no other host says that it was changed; see 'haven doctor'", "error", err)
		}
	}
	err := serve(cfg, path, name, bootID, log)
	switch {
	case errors.Is(err, membership.ErrRemoved):
		if err := service.MarkRemoved(cfg.DataDir, cfg.Cluster); err != nil {
			log.Warn("cannot record that this host was removed; run 'systemctl stop haven-helper'", "error", err)
		}
		if err := system.WipeSecrets(cfg); err != nil {
			log.Warn("some of the cluster's secrets are still on this host; delete them by hand", "error", err)
		}
		return service.ExitRemoved
	case needsRestart(err):
		err = reexec()
	}
	if err != nil {
		log.Error("havend failed", "error", err)
		return exitFailed
	}
	return exitOK
}

// needsRestart reports whether an agent has ended in order to be started again.
func needsRestart(err error) bool {
	return errors.Is(err, consensus.ErrRejoin) || errors.Is(err, paths.ErrNewAddress)
}

// reexec replaces this process by a new agent. It returns only if that fails.
func reexec() error {
	program, err := os.Executable()
	if err == nil {
		err = syscall.Exec(program, os.Args, os.Environ())
	}
	return fmt.Errorf("cannot restart the agent to rejoin the cluster: %w", err)
}

// exitCode prints err, if any, and returns the matching exit code.
func exitCode(err error, stderr io.Writer) int {
	if err != nil {
		fmt.Fprintln(stderr, "havend:", err)
		return exitFailed
	}
	return exitOK
}

// leaveTimeout bounds notifying the other hosts that this agent is stopping.
const leaveTimeout = 6 * time.Second

// serve runs the agent until a signal asks it to stop.
func serve(cfg *config.Config, path, name, bootID string, log *slog.Logger) error {
	// Catch SIGHUP now, so that an early reload request is queued instead of killing the process.
	reloads := make(chan os.Signal, 1)
	signal.Notify(reloads, syscall.SIGHUP)
	defer signal.Stop(reloads)
	if err := cfg.NeedsCredentials(); err != nil {
		return err
	}
	parts, err := realParts(cfg, name, bootID, log)
	if err != nil {
		return err
	}
	host := parts.Host
	a, closeParts, err := parts.Start()
	if err != nil {
		return err
	}
	defer closeParts()
	if err := config.SaveDataDir(path, cfg.DataDir); err != nil {
		log.Warn("cannot record the data directory; a mistake in data_dir would turn the start guard off", "error", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	defer signal.Stop(signals)

	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watching, unwatch := context.WithCancel(ctx)
	defer unwatch()
	watchers.Go(func() { watchShutdown(watching, a, log.With("self", host)) })
	reload := reloader{path: path, running: cfg, agent: a, log: log.With("self", host)}
	go reload.run(watching, reloads) // It is not waited for: the file system may hang.
	service.Notify(log, service.Ready)
	select {
	case err := <-ended:
		return err
	case sig := <-signals:
		signal.Stop(signals) // A second signal terminates the process immediately.
		service.Notify(log, service.Stopping)
		reason := leaveReason(ctx, a, log)
		unwatch()
		log.Info("stopping", "signal", sig.String(), "reason", reason)
		if reason == haven.LeaveShutdown {
			var noted sync.WaitGroup
			noted.Go(func() { noteShutdownGoal(ctx, a, log) }) // The VMs do not wait for systemd's answer.
			leaveVMs(ctx, a, log)
			noted.Wait()
		}
		leaveCtx, cancel := context.WithTimeout(ctx, leaveTimeout)
		defer cancel()
		if err := a.Leave(leaveCtx, reason); err != nil {
			log.Warn("could not notify all hosts that this agent is stopping", "error", err)
		}
		stop()
	}
	if err := <-ended; !needsRestart(err) {
		return err
	}
	return nil // It was asked to stop, so it rejoins at its next start.
}

// recoverQuorum makes this host the only voter, using its copy of the ledger. It logs only errors, so
// that the log does not obscure the confirmation prompt.
func recoverQuorum(cfg *config.Config, name, by string, stdout, stderr io.Writer) error {
	if err := cfg.NeedsCredentials(); err != nil {
		return err
	}
	host, err := service.LocalHostID(cfg, name)
	if err != nil {
		return err
	}
	cfg.Log.Level = "error"
	return system.RecoverQuorum(context.Background(), cfg, host, []string{"/proc/self/exe", storeChild}, by, os.Stdin, stdout, service.NewLog(cfg.Log, stderr))
}

// dropHosts lets a cluster form again without hosts that will not return.
func dropHosts(cfg *config.Config, name, hosts string, stdout io.Writer) error {
	host, err := service.LocalHostID(cfg, name)
	if err != nil {
		return err
	}
	return system.DropHosts(cfg, host, strings.Split(hosts, ","), stdout)
}

// unfenceHost restores this host's storage access; see haven-unfence.service.
func unfenceHost(cfg *config.Config, name, bootID string, stderr io.Writer) error {
	host, err := service.LocalHostID(cfg, name)
	if err != nil {
		return err
	}
	parts := system.Real{Config: cfg, Host: host, BootIDFile: bootID, Log: service.NewLog(cfg.Log, stderr), FenceLauncher: []string{"/proc/self/exe", fenceLauncher}}
	return parts.Unfence(context.Background())
}

// printKdumpToken prints the parameter for the crash kernel's command line; see docs/reference/kdump.md.
func printKdumpToken(cfg *config.Config, name, bootID string, stdout io.Writer) error {
	host, err := service.LocalHostID(cfg, name)
	if err != nil {
		return err
	}
	token, err := system.Real{Config: cfg, Host: host, BootIDFile: bootID}.KdumpToken()
	if err != nil {
		return fmt.Errorf("cannot create the kdump token: %w", err)
	}
	_, err = fmt.Fprintln(stdout, token)
	return err
}

// partsForInspection returns the means to inspect this host, even if its configuration is invalid.
func partsForInspection(path, name string) (system.Real, error) {
	host, err := service.HostID(name)
	if cfg, unusable := config.Load(path, service.ConfigOptions()...); unusable == nil {
		if self, unknown := service.LocalHostID(cfg, name); unknown == nil {
			host, err = self, nil
		}
	}
	return system.Real{
		Host: host, Version: buildversion.Of(version), Log: slog.New(slog.DiscardHandler), ConfigOptions: service.ConfigOptions(),
		StoreChild: []string{"/proc/self/exe", storeChild}, FenceLauncher: []string{"/proc/self/exe", fenceLauncher},
	}, err
}

// printBugReport prints this host's part of a bug report as JSON.
func printBugReport(path string, stdout io.Writer) error {
	parts, err := partsForInspection(path, "")
	if err != nil {
		return err
	}
	return json.NewEncoder(stdout).Encode(parts.BugReport(path).Collect(context.Background()))
}

// printFacts inspects this host for "haven doctor" and prints the results as JSON. An invalid
// configuration is part of the results, not an error.
func printFacts(path, name string, stdout io.Writer) error {
	parts, err := partsForInspection(path, name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), system.ExamineTimeout)
	defer cancel()
	data, err := json.MarshalIndent(parts.CollectFacts(ctx, path), "", "  ")
	if err != nil {
		return fmt.Errorf("cannot format the results: %w", err)
	}
	fmt.Fprintf(stdout, "%s\n", data)
	return nil
}
