// Package system builds an agent on a real Linux host: its data directory, libvirt, fence devices,
// stores and watchdog. It also has the tasks that run without an agent, such as the boot gate.
package system

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/revision"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/messenger"
	"github.com/haven-ha/haven/internal/agent/operator/nfssetup"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/hostinfo/departures"
	"github.com/haven-ha/haven/internal/hostinfo/diskhealth"
	"github.com/haven-ha/haven/internal/hostinfo/guestobserver"
	"github.com/haven-ha/haven/internal/hostinfo/kernelparts"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/icmp"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/localnet"
	"github.com/haven-ha/haven/internal/sys/nexthop"
	"github.com/haven-ha/haven/internal/sys/systemd"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Real describes the Linux host that an agent runs on.
type Real struct {
	Config *config.Config
	Host   haven.HostID
	// BootIDFile is the file that holds the ID of this boot. If it is empty, the kernel's boot ID is used.
	BootIDFile string
	// StoreChild is the command line of the child process that does a store's I/O; see storagebeat.ChildMain.
	StoreChild []string
	// LockChild is the command line of the child process for the doctor's lock test; see
	// [diagnose.LockChildMain].
	LockChild []string
	// Images tests and takes locks on VM images, in child processes.
	Images libvirt.ImageLocks
	// ImageChild is a command that runs imagelock.Files.ChildMain.
	ImageChild []string
	// FenceLauncher starts the programs of fence devices; see command.Launch.
	FenceLauncher []string
	Version       string
	// ConfigOptions are the options with which Config was loaded. They are needed to load the file again.
	ConfigOptions []config.Option
	Log           *slog.Logger
}

// Names of files and directories in the data directory. The exception is migrateName, which is in the
// directory of the local API socket if one is configured.
const (
	identityName = service.IdentityName
	lockName     = handover.LockName
	ordersName   = "orders.json"
	raftName     = "raft"
	pendingName  = "pending-audit.json"
	flightName   = "flight"
	migrateName  = "migrate"
)

// Open opens what an agent needs on this host. The returned function closes it all, after the agent
// has stopped.
func (r Real) Open() (d agent.Deps, _ func(), err error) {
	var closers []func() error
	closeAll := func() {
		for _, closer := range slices.Backward(closers) {
			if err := closer(); err != nil && !errors.Is(err, net.ErrClosed) {
				r.Log.Warn("a component did not close cleanly", "error", err)
			}
		}
	}
	defer func() {
		if err != nil {
			closeAll()
		}
	}()
	cfg := r.Config
	self, ok := cfg.Host(r.Host)
	if !ok {
		return d, nil, fmt.Errorf("host %q is not in the hosts section of the configuration; add it, or set the name with --host", r.Host)
	}
	services := &systemd.Manager{Service: "havend.service", Dir: "/run/haven/units"}
	d = agent.Deps{
		Config: cfg, Live: config.NewLive(cfg), Host: r.Host, Version: r.Version, Net: netx.Real{}, Log: r.Log, Metrics: prom.NewMetrics(), Boottime: service.Boottime,
		Echo: icmp.Pinger{}, UUID: service.SystemUUID(service.KernelUUID), Machine: diagnose.NewMachine("/", r.ConfigOptions...),
		Services: services, Logs: hostLogs(), NextHops: nexthop.MACs, PathMTU: localnet.PathMTU,
	}
	if len(r.LockChild) > 0 {
		d.Machine.Locks = diagnose.NewLockProber(r.LockChild...)
	}
	if d.Boot, err = service.BootID(r.BootIDFile); err != nil {
		return d, nil, err
	}
	if err = openDataDir(cfg.DataDir, &d, &closers); err != nil {
		return d, nil, err
	}
	d.SentMessages = sentFiles(cfg)
	if err = OpenSettings(&d, cfg.DataDir, r.ConfigOptions...); err != nil {
		return d, nil, err
	}
	if err = r.loadKeys(&d); err != nil {
		return d, nil, err
	}
	d.CheckFile = r.checkConfigFile
	d.Fences = r.BuildFences
	// Building the fence devices also registers their secrets with d.Secrets, which reads them below.
	fences, storage, err := d.Fences.All(cfg, d.Secrets)
	if err != nil {
		return d, nil, err
	}
	d.LockRelease, d.Ceph = r.lockRelease, r.cephWatcher()
	d.RBD = r.rbdUnlocker
	d.NFS = &lockcheck.NFS{Root: os.DirFS("/"), Holding: d.Machine.LockedMounts, FollowLinks: d.Machine.ResolveSymlinks, UnsafeFile: filepath.Join(cfg.DataDir, lockcheck.UnsafeFileName)}
	d.NFSSetup = &nfssetup.Machine{Net: d.Net, MountTable: d.Machine.MountTable, Source: d.Machine.SourceAddress, HasAddress: d.Machine.HasAddress, Resolve: d.Machine.ResolveSymlinks}
	d.Unfencer = r.Unfencer(fences, storage, d.Boot)
	d.Platform = platformOpener(d.Net, d.Secrets)
	disks, err := r.openDisks(d.Live.IOTimeout, &closers)
	if err != nil {
		return d, nil, err
	}
	d.Disks = disks
	if self.Role != haven.RoleWitness {
		if err = r.openHypervisor(&d, disks, &closers); err != nil {
			return d, nil, err
		}
		d.Gate = r.openGate()
		d.KernelParts = (&kernelparts.Reader{Root: "/", Dirs: []string{"/", cfg.DataDir}, NVMeLog: kernelparts.ReadNVMeLog}).Read
		if d.Watchdog, err = r.openWatchdog(d.Boot); err != nil {
			return d, nil, err
		}
	}
	d.Secrets.File(cfg.Helper.PasswordFile)
	if d.Notifier, err = NewNotifier(cfg, r.Host, d.Incarnation, d.Net, d.Secrets, d.Metrics, r.Log); err != nil {
		return d, nil, err
	}
	d.Helper = NewHelperProbe(d.Live, netx.Real{}, d.Secrets, d.Credentials)
	d.EndLease = NewLeaseEnd(d.Live, netx.Real{}, d.Secrets, d.Credentials)
	// Read all secrets now, so that a later disk failure cannot prevent fencing. An unreadable secret is only
	// logged, because the agent must still start and protect the other hosts.
	for _, f := range d.Secrets.Reload() {
		if f.Err != nil {
			r.Log.Error("a secret cannot be read", "file", f.Path, "error", f.Err)
		}
	}
	if cfg.API.Socket != "" {
		if d.Local, err = listenLocal(cfg.API.Socket); err != nil {
			return d, nil, err
		}
		closers = append(closers, d.Local.Close)
	}
	return d, closeAll, nil
}

// loadKeys loads the certificates and gossip keys, and prepares the cache of secrets.
func (r Real) loadKeys(d *agent.Deps) (err error) {
	cfg := r.Config
	if d.Credentials, err = pki.LoadCredentials(cfg.Cluster, pki.Files{CA: cfg.API.CAFile, Cert: cfg.API.CertFile, Key: cfg.API.KeyFile}, r.Log); err != nil {
		return fmt.Errorf("load certificates: %w", err)
	}
	if id := d.Credentials.Identity(); id.Host != r.Host {
		return fmt.Errorf("load certificates: %s is the certificate of %s, not of host %s; install this host's own certificate and key", cfg.API.CertFile, id, r.Host)
	}
	d.SignerFile = pki.SignerFile(cfg.DataDir)
	if d.GossipKeys, err = keyring.LoadGossipKeys(cfg.Gossip.KeyFile); err != nil {
		return err
	}
	d.Secrets = r.cachedSecrets()
	d.GossipKeyFile = cfg.Gossip.KeyFile
	d.RereadGossipKeys = func() ([]cluster.Key, error) { return keyring.LoadGossipKeys(cfg.Gossip.KeyFile) }
	return nil
}

// openDataDir locks the data directory and opens what is kept there.
func openDataDir(dir string, d *agent.Deps, closers *[]func() error) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}
	mounts, _ := fileid.ReadMounts() // Without them, nothing is known to be shared.
	if err := refuseOtherHostsDir(mounts, dir, d.Host); err != nil {
		return err
	}
	unlock, err := lockDir(dir)
	if err != nil {
		return err
	}
	*closers = append(*closers, unlock)
	if d.State, d.Incarnation, err = OpenIdentity(dir, d.Host); err != nil {
		return err
	}
	if err = election.VerifyDir(filepath.Join(dir, raftName)); err != nil {
		return fmt.Errorf("%w; %s", err, damagedAdvice)
	}
	d.Raft = election.DirStorage(filepath.Join(dir, raftName))
	orders := vmrestart.FileJournal{Path: filepath.Join(dir, ordersName)}
	d.Journal, d.Room = orders, orders.Room
	d.Space = func() (diskspace.Usage, error) { return diskspace.Of(dir) }
	d.Taken = vms.AutostartFile(filepath.Join(dir, vms.AutostartFileName))
	d.Departures, d.LastAlive = departures.In(dir), lastalive.In(dir)
	d.PendingActsFile = filepath.Join(dir, pendingName)
	d.SessionsFile = filepath.Join(dir, "sessions.json")
	d.RevokedFile = filepath.Join(dir, "revoked.json")
	d.Recordings = flight.Dir(filepath.Join(dir, flightName))
	return nil
}

// sentFiles returns the files for the messages that were sent without a master. The one beside the socket can be
// written when the data disk is full, and the one in the data directory survives a reboot.
func sentFiles(cfg *config.Config) (files []messenger.SentStore) {
	if cfg.API.Socket != "" {
		files = append(files, messenger.SentFile(filepath.Join(filepath.Dir(cfg.API.Socket), messenger.SentFileName)))
	}
	return append(files, messenger.SentFile(filepath.Join(cfg.DataDir, messenger.SentFileName)))
}

// openHypervisor opens what only a hypervisor has.
func (r Real) openHypervisor(d *agent.Deps, disks realDisks, closers *[]func() error) error {
	cfg := r.Config
	virt := libvirt.New(libvirt.Options{Socket: cfg.Libvirt.Socket, Host: r.Host, Boot: d.Boot, Starts: libvirt.MostStarts, Images: r.Images, Net: netx.Real{}, Log: r.Log})
	*closers = append(*closers, func() error { virt.Close(); return nil })
	hyp := libvirt.Hypervisor{Client: virt, AsideDir: vms.SetAsideDir(cfg)}
	var _ inventory.Poller = hyp
	h := &agent.Hypervisor{}
	d.Hypervisor = h
	h.Libvirt, h.Stopper, h.Guests, h.Remediator = hyp, hyp, hyp, hyp
	h.DiskHealth = diskhealth.Open(virt, diskhealth.In(cfg.DataDir), d.Boot, r.Log)
	d.ImageOwners = r.openImageOwners(closers)
	h.Usage = usageReader(virt)
	h.Dormant = virt.Dormant
	d.AsideFiles = hyp.AsideFiles
	d.CandidatesFile = handover.CandidatesFile
	dir := cfg.DataDir
	if cfg.API.Socket != "" {
		dir = filepath.Dir(cfg.API.Socket)
	}
	mover, err := newMover(virt, cfg.Libvirt.Socket, filepath.Join(dir, migrateName), r.Log)
	if err != nil {
		return err
	}
	h.Migrator = mover
	h.Reset = service.ResetMachine // used only while fencing.poison_pill is set
	d.Machine.Tunnelled = mover.tunnelled.Load
	probe, err := storagebeat.NewChild(storagebeat.ChildConfig{Command: r.StoreChild, Timeout: probeChildTimeout})
	if err != nil {
		return fmt.Errorf("set up disk probes: %w", err)
	}
	*closers = append(*closers, probe.Close)
	h.Probe = childProber{probe}
	storage := storagewatch.NewSystem(r.StoreChild)
	*closers = append(*closers, storage.Close)
	overlays := overlaysearch.New(disks.searches)
	h.Storage = storagewatch.New(storage, d.Live.IOTimeout)
	h.Storage.RehearseSearches(overlays, disks.searches.Rest)
	h.GuestNetworks = &guestNetworks{virt: virt}
	h.GuestObserver = guestobserver.New(virt, dialOpenVSwitch, r.Log)
	r.openVMParts(d, hyp, disks)
	r.openGuard(d, virt, closers)
	h.Revisions = revision.Host{
		ID: r.Host, Hypervisor: hyp, Images: disks, Overlays: overlays, Needs: h.Needs, WritableDisks: h.WritableDisks,
		Uptime: d.Boottime, Log: r.Log,
	}
	d.OpenStore = storeset.ChildOpener(r.StoreChild, cfg.Cluster)
	d.Stores, err = d.OpenStore.All(cfg) // A child starts with its first operation, and ends with the agent's Run.
	return err
}
