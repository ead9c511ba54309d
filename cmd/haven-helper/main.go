// Haven-helper reports which VMs run on its host, independently of the agent. It does so over HTTP and
// in its own heartbeat on every store.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/daemon/stdflag"
	"github.com/haven-ha/haven/internal/daemon/stores"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	buildversion "github.com/haven-ha/haven/internal/daemon/version"
	"github.com/haven-ha/haven/internal/hostinfo/departures"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// version is set by the linker in a release build.
var version string

const about = "haven-helper runs beside havend on every hypervisor. It shows that the host is\nalive, and which VMs it runs, even when the agent is down."

// storeChild is the hidden argument of a store's child process.
const storeChild = "store-child"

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
	flags := flag.NewFlagSet("haven-helper", flag.ContinueOnError)
	path := flags.String("config", "/etc/haven/haven.yaml", "configuration `file` of the cluster")
	name := flags.String("host", "", "`name` of this host in the hosts section (default: its hostname)")
	bootID := flags.String("boot-id", service.KernelBootID, "`file` with the ID of this boot")
	uri := flags.String("libvirt-uri", "", "libvirt driver to open (default: qemu:///system)")
	check := flags.Bool("check", false, "check the configuration and run the start-up without opening ports, then exit")
	showVersion := flags.Bool("version", false, "print the version and exit")
	if code, ok := stdflag.Parse(flags, about, args, stdout, stderr); !ok {
		return code
	}
	switch {
	case *showVersion:
		fmt.Fprintln(stdout, buildversion.Of(version))
		return exitOK
	case *check:
		return checkStart(*path, hostFlags{name: *name, bootFile: *bootID, uri: *uri, checkOnly: true}, stdout)
	}
	cfg, err := config.Load(*path, service.ConfigOptions()...)
	if err != nil {
		fmt.Fprintln(stderr, err)
		return exitFailed
	}
	service.LimitResourceUse(1)
	log := service.NewLog(cfg.Log, stderr)
	// Catch SIGHUP now, so that an early reload request is queued instead of killing the process.
	reloads := make(chan os.Signal, 1)
	signal.Notify(reloads, syscall.SIGHUP)
	defer signal.Stop(reloads)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	ctx, unwatch := service.UntilRemoved(ctx, cfg.DataDir)
	defer unwatch()
	if err := serve(ctx, cfg, hostFlags{name: *name, bootFile: *bootID, uri: *uri}, reloads, log); err != nil {
		log.Error("haven-helper failed", "error", err)
		return exitFailed
	}
	if err := service.CheckMember(cfg.DataDir); err != nil {
		log.Warn("haven-helper is stopping", "why", err)
		return service.ExitRemoved
	}
	return exitOK
}

// hostFlags holds the command-line flags that describe this host.
type hostFlags struct {
	name, bootFile, uri string
	checkOnly           bool // stop before anything is opened or written
}

// checkStart checks the configuration and sets the helper up without running it.
func checkStart(path string, at hostFlags, stdout io.Writer) int {
	report, err := config.Inspect(path, func(cfg *config.Config) error {
		return serve(context.Background(), cfg, at, nil, slog.New(slog.DiscardHandler))
	}, service.ConfigOptions()...)
	if err != nil {
		fmt.Fprintln(stdout, "error:", err)
		return exitUsage
	}
	return report.Print(stdout)
}

// serve runs the web server, the heartbeats and the watchdog backup until ctx ends or the web server fails.
func serve(ctx context.Context, cfg *config.Config, at hostFlags, reloads <-chan os.Signal, log *slog.Logger) error {
	if err := cfg.NeedsCredentials(); err != nil {
		return err
	}
	host, err := ownHostID(cfg, at.name)
	if err != nil {
		return err
	}
	boot, err := service.BootID(at.bootFile)
	if err != nil {
		return err
	}
	log = log.With("self", host)
	virt := libvirt.New(libvirt.Options{Socket: cfg.Libvirt.Socket, URI: at.uri, Host: host, Boot: boot, Net: netx.Real{}, Log: log})
	defer virt.Close()
	certs, err := loadCertificates(cfg, log)
	if err != nil {
		return err
	}
	password := config.NewSecrets(log).File(cfg.Helper.PasswordFile)
	leases := &lease.Helper{Boot: boot, Now: service.Boottime, Find: lease.Follow(), Reset: service.ResetMachine, Log: log}
	web, err := newWebServer(cfg, certs, virt, leases, password, log)
	if err != nil {
		return err
	}
	live := config.NewLive(cfg)
	heartbeats, err := helper.NewHeartbeats(live, host, boot, virt, service.Boottime, storeset.ChildOpener([]string{"/proc/self/exe", storeChild}, cfg.Cluster), log)
	if err != nil || at.checkOnly {
		return err
	}
	heartbeats.Machine = storagebeat.MachineOf(service.SystemUUID(service.KernelUUID), service.StateID(cfg.DataDir))
	heartbeats.Departures = departures.In(cfg.DataDir)
	backup, err := newWatchdogBackup(boot, log)
	if err != nil {
		return err
	}
	heartbeats.OnWrite, heartbeats.Lease = backup.RecordWrite, leases

	// These tasks outlive ctx, so that the last heartbeats can be marked as a clean stop first.
	parts, stop := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { certs.renew(parts) })
	running.Go(func() { heartbeats.Run(parts) })
	endFeeding := backup.Start(parts)
	defer endFeeding()
	go reloadOnSignal(parts, reloads, web, password, certs, log) // It is not waited for: the file system may hang.
	go followCache(parts, live, web, heartbeats, log)            // Likewise.
	go heartbeats.TrackFirmware(parts, virt)                     // Likewise.
	ended := make(chan error, 1)
	running.Go(func() {
		ended <- web.Run(parts, func(addr string) {
			log.Info("answering", "address", addr, "tls", !cfg.Helper.Plain, "stores", len(cfg.Heartbeat.Stores), "version", buildversion.Of(version))
			service.Notify(log, service.Ready)
		})
	})
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		log.Info("stopping")
		service.Notify(log, service.Stopping)
		awaitAutoShutdown(parts, heartbeats, virt.Options().AutoShutdownTime(), log)
		disarmOrphan(backup, heartbeats, cfg.DataDir, endFeeding, log)
		heartbeats.MarkStopping(parts)
		stop()
		return <-ended
	}
}

// ownHostID returns this machine's host ID. It fails on a witness, which needs no helper.
func ownHostID(cfg *config.Config, name string) (haven.HostID, error) {
	id, err := service.LocalHostID(cfg, name)
	if err != nil {
		return "", err
	}
	if cfg.Hosts[id].Role == haven.RoleWitness {
		return "", fmt.Errorf("host %q is a witness: it runs no VMs, so it needs no helper", id)
	}
	return id, nil
}

// newWebServer creates the web server. It may contact only the helpers of the configured hosts.
func newWebServer(cfg *config.Config, certs *certificates, vms helper.Lister, leases *lease.Helper, password *config.SecretFile, log *slog.Logger) (*helper.Server, error) {
	o := helper.Options{
		Address: fmt.Sprintf(":%d", cfg.Helper.Port), Username: cfg.Helper.Username,
		VMs: vms, Unit: helper.ShowUnit, Lease: leases, Net: netx.Real{}, Log: log,
	}
	if cfg.Helper.PasswordFile != "" {
		var err error
		if o.Password, err = password.Text(); err != nil {
			return nil, fmt.Errorf("cannot load the password: %w", err)
		}
	}
	o.Neighbours = helperAddresses(cfg)
	o.TLS = certs.server()
	o.Client = helper.NewClient(netx.Real{}, certs.authorities(), o.Username, o.Password)
	return helper.New(o)
}
