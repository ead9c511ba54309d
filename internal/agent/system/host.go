// Package system builds an agent on a real Linux host: its data directory, libvirt, fence devices,
// stores and watchdog. It also has the tasks that run without an agent, such as the boot gate.
package system

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/fencing/ipmi"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/diagnose"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/agent/inventory"
	"github.com/haven-ha/haven/internal/agent/keyring"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/flight"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/icmp"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/diskspace"
	"github.com/haven-ha/haven/internal/sys/service"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Real says where the real parts of one host are.
type Real struct {
	Config *config.Config
	Host   haven.HostID
	// BootIDFile names this boot; empty means the kernel's own.
	BootIDFile string
	// StoreChild starts the child process of a store; see storagebeat.ChildMain.
	StoreChild []string
	// LockChild starts the child process of doctor's lock test; see [LockChildMain].
	LockChild []string
	// FenceLauncher starts the programs of fence devices; see command.Launch.
	FenceLauncher []string
	Version       string
	// ConfigOptions are how the program reads its configuration, to look at it again.
	ConfigOptions []config.Option
	Log           *slog.Logger
}

// kernelUUID is where Linux shows the system's UUID from the firmware's tables.
const kernelUUID = "/sys/class/dmi/id/product_uuid"

// Names in the data directory. The one for migrations is beside the local socket, if there is one.
const (
	identityName = "identity.json"
	lockName     = "lock"
	ordersName   = "orders.json"
	raftName     = "raft"
	migrateName  = "migrate"
)

// Open opens the real parts. The function that it returns closes them, after
// the agent that was made of them has ended.
func (r Real) Open() (d agent.Deps, _ func(), err error) {
	var closers []func() error
	closeAll := func() {
		for _, closer := range slices.Backward(closers) {
			if err := closer(); err != nil && !errors.Is(err, net.ErrClosed) {
				r.Log.Warn("a part did not close well", "error", err)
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
		return d, nil, fmt.Errorf("host %q is not in the hosts section of the configuration; --host gives another name", r.Host)
	}
	d = agent.Deps{
		Config: cfg, Host: r.Host, Version: r.Version, Net: netx.Real{}, Log: r.Log, Metrics: prom.NewMetrics(), Boottime: boottime,
		Echo: icmp.Pinger{}, UUID: systemUUID(kernelUUID), Machine: diagnose.NewMachine("/", r.ConfigOptions...),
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
	if d.Credentials, err = pki.LoadCredentials(cfg.Cluster, pki.Files{CA: cfg.API.CAFile, Cert: cfg.API.CertFile, Key: cfg.API.KeyFile}, r.Log); err != nil {
		return d, nil, fmt.Errorf("load certificates: %w", err)
	}
	if id := d.Credentials.Identity(); id.Host != r.Host {
		return d, nil, fmt.Errorf("load certificates: %s is the certificate of %s, not of host %s; install this host's own certificate and key", cfg.API.CertFile, id, r.Host)
	}
	if d.GossipKeys, err = keyring.LoadGossipKeys(cfg.Gossip.KeyFile); err != nil {
		return d, nil, err
	}
	d.Secrets = config.NewSecrets(r.Log)
	d.GossipKeyFile = cfg.Gossip.KeyFile
	d.RereadGossipKeys = func() ([]cluster.Key, error) { return keyring.LoadGossipKeys(cfg.Gossip.KeyFile) }
	if d.Fences, err = r.Fences(d.Secrets); err != nil {
		return d, nil, err
	}
	if d.LockReleases, err = r.lockReleases(); err != nil {
		return d, nil, err
	}
	d.Unfencer = r.Unfencer(d.Fences, d.Boot)
	disks, err := r.openDisks(&closers)
	if err != nil {
		return d, nil, err
	}
	d.Disks = disks
	if self.Role != haven.RoleWitness {
		if err = r.openHost(&d, disks, &closers); err != nil {
			return d, nil, err
		}
		if d.Watchdog, err = r.openWatchdog(d.Boot); err != nil {
			return d, nil, err
		}
	}
	d.Secrets.File(cfg.Helper.PasswordFile)
	if d.Notifier, err = NewNotifier(cfg, r.Host, d.Incarnation, d.Net, d.Secrets, d.Metrics, r.Log); err != nil {
		return d, nil, err
	}
	d.Helper = NewHelperProbe(r.Config, netx.Real{}, d.Secrets, d.Credentials)
	// All of them are read now, so that a disk that fails later keeps nobody from
	// fencing. One that is missing is no reason not to protect the others.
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

// openDataDir locks the data directory and opens what is kept there.
func openDataDir(dir string, d *agent.Deps, closers *[]func() error) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}
	unlock, err := lockDir(dir)
	if err != nil {
		return err
	}
	*closers = append(*closers, unlock)
	if d.State, d.Incarnation, err = OpenIdentity(dir); err != nil {
		return err
	}
	if err = election.VerifyDir(filepath.Join(dir, raftName)); err != nil {
		return fmt.Errorf("%w; %s", err, damagedAdvice)
	}
	d.Raft = election.DirStorage(filepath.Join(dir, raftName))
	orders := vmrestart.FileJournal{Path: filepath.Join(dir, ordersName)}
	d.Journal, d.Room = orders, orders.Room
	d.Space = func() (diskspace.Usage, error) { return diskspace.Of(dir) }
	d.Taken = vms.TakenFile(filepath.Join(dir, vms.TakenName))
	d.PendingActsFile = filepath.Join(dir, "pending-audit.json")
	d.Recordings = flight.Dir(filepath.Join(dir, "flight"))
	return nil
}

// openHost opens what only a hypervisor has.
func (r Real) openHost(d *agent.Deps, disks realDisks, closers *[]func() error) error {
	cfg := r.Config
	virt := libvirt.New(libvirt.Options{Socket: cfg.Libvirt.Socket, Host: r.Host, Boot: d.Boot, Starts: min(cfg.Restart.MaxStartsInFlight, libvirt.MostStarts), Net: netx.Real{}, Log: r.Log})
	*closers = append(*closers, func() error { virt.Close(); return nil })
	hyp := libvirt.Hypervisor{Client: virt, AsideDir: vms.AsideDir(cfg)}
	var _ inventory.Poller = hyp
	d.Hypervisor, d.Stopper, d.Guests, d.Treater = hyp, hyp, hyp, hyp
	d.Dormant = virt.Dormant
	dir := cfg.DataDir
	if cfg.API.Socket != "" {
		dir = filepath.Dir(cfg.API.Socket)
	}
	mover, err := newMover(virt, cfg.Libvirt.Socket, filepath.Join(dir, migrateName), r.Log)
	if err != nil {
		return err
	}
	d.Mover = mover
	if self, _ := cfg.Host(r.Host); self.Fencing.PoisonPill {
		d.Reset = resetMachine
	}
	probe, err := storagebeat.NewChild(storagebeat.ChildConfig{Command: r.StoreChild, Timeout: probeChildTimeout})
	if err != nil {
		return fmt.Errorf("set up disk probes: %w", err)
	}
	*closers = append(*closers, probe.Close)
	d.Probe = childProber{probe}
	r.openVMParts(d, hyp, disks)
	for _, s := range cfg.Heartbeat.Stores {
		child, err := storagebeat.NewChild(storagebeat.ChildConfig{
			Command: r.StoreChild, Type: s.Type, Path: s.Place(), Options: s.Options(), Cluster: cfg.Cluster, Timeout: cfg.Heartbeat.IOTimeout,
		})
		if err != nil {
			return fmt.Errorf("store %s: %w", s.Name, err)
		}
		*closers = append(*closers, child.Close)
		d.Stores = append(d.Stores, heartbeat.Store{Name: s.Name, Device: child})
	}
	return nil
}

// probeChildTimeout bounds the reading of one disk before a start.
const probeChildTimeout = 5 * time.Second

// childProber reads VM disks in a child process.
type childProber struct{ child *storagebeat.Child }

func (p childProber) ReadProbe(ctx context.Context, path string) error {
	_, err := p.child.ReadProbe(ctx, path)
	return err
}

// systemUUID reads the system's own UUID, which root alone may read. Where there
// is none, nothing is compared with it.
func systemUUID(path string) string {
	data, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return fencing.CleanUUID(string(data))
}

// lockDir makes sure that one agent at a time has the data directory.
func lockDir(dir string) (func() error, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock data directory %s: another agent has it: %w", dir, err), f.Close())
	}
	return f.Close, nil
}

// boottime counts while the machine is suspended.
func boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // the clock is there since Linux 2.6.39
	}
	return time.Duration(ts.Nano())
}

// Fences makes the drivers of all hosts' fence devices.
func (r Real) Fences(secrets *config.Secrets) (map[haven.HostID][][]power.Device, error) {
	all := map[haven.HostID][][]power.Device{}
	for _, id := range r.Config.HostIDs() {
		host, _ := r.Config.Host(id)
		for _, names := range host.Fencing.Levels {
			var level []power.Device
			for _, name := range names {
				dev, err := r.fenceDevice(id, name, host.Fencing.Devices[name], secrets)
				if err != nil {
					return nil, fmt.Errorf("fence device %s of host %s: %w", name, id, err)
				}
				level = append(level, dev)
			}
			if len(level) > 0 {
				all[id] = append(all[id], level)
			}
		}
	}
	return all, nil
}

func (r Real) fenceDevice(host haven.HostID, name string, d config.Device, secrets *config.Secrets) (power.Device, error) {
	password, kg := secrets.File(d.PasswordFile), secrets.File(d.KGFile)
	var dev power.Device
	var err error
	switch d.Driver {
	case "command":
		if dev, err = r.programDevice(host, name, d, password.Text); err == nil && d.PasswordFile != "" {
			dev.Driver = forgetful{dev.Driver, password}
		}
		return dev, err
	case "redfish":
		dev, err = redfishDevice(name, d, password.Text)
	default:
		dev, err = ipmiDevice(name, d, password.Text, kg)
	}
	if err == nil {
		files := []*config.SecretFile{password}
		if d.KGFile != "" {
			files = append(files, kg)
		}
		dev.Driver, dev.Chassis = rereading{dev.Driver, files}, true
	}
	return dev, err
}

// ipmiDevice is a BMC that speaks IPMI.
func ipmiDevice(name string, d config.Device, password func() (string, error), kg *config.SecretFile) (power.Device, error) {
	var suites []int
	for _, s := range d.CipherSuite.Suites() {
		suites = append(suites, int(s))
	}
	addr := netip.AddrPortFrom(d.Address, uint16(d.Port)).String()
	cfg := ipmi.Config{
		Net: netx.Real{}, Address: addr, Username: d.Username, Suites: suites, Timeout: min(d.Timeout, ipmi.SessionMax), Password: password,
	}
	if d.KGFile != "" {
		cfg.KG = func() ([]byte, error) { return bmcKey(kg) }
	}
	driver, err := ipmi.New(cfg)
	if err != nil {
		return power.Device{}, err
	}
	// A board that turns out to be slow is given more than its timeout.
	return power.Device{Name: name, Key: addr, Address: addr, Driver: driver, Session: ipmi.SessionMax + time.Second}, nil
}

// bmcKey is a BMC's own key: text, or hexadecimal digits behind 0x, as boards and
// ipmitool take both.
func bmcKey(f *config.SecretFile) ([]byte, error) {
	text, err := f.Text()
	if err != nil {
		return nil, err
	}
	digits, isHex := strings.CutPrefix(text, "0x")
	if !isHex {
		return []byte(text), nil
	}
	key, err := hex.DecodeString(digits)
	if err != nil {
		return nil, errors.New("behind 0x the key is not made of hexadecimal digits") // The cause quotes it.
	}
	return key, nil
}

// programDevice is a device that comes with a program.
func (r Real) programDevice(host haven.HostID, name string, d config.Device, password func() (string, error)) (power.Device, error) {
	c := d.Command
	cfg := command.Config{
		Launcher: r.FenceLauncher,
		Style:    command.Style(c.Style), Program: c.Program, Arguments: c.Arguments, Options: c.Options,
		Words: map[command.Action]string{
			command.Off: c.Words.Off, command.On: c.Words.On, command.Blink: c.Words.Blink, command.BlinkOff: c.Words.BlinkOff,
			command.Status: c.Words.Status, command.Test: c.Words.Test,
		},
		ExitOn: c.ExitOn, ExitOff: c.ExitOff, Host: host, Username: d.Username, PasswordFile: d.PasswordFile, Timeout: c.RunTimeout,
		Storage: c.Proves == config.ProvesStorage, OffTimeout: c.OffLimit(), SBD: c.SBD(),
	}
	cfg.Address = d.Target()
	if d.PasswordFile != "" {
		cfg.Password = password
	}
	driver, err := command.New(cfg)
	if err != nil {
		return power.Device{}, err
	}
	return power.Device{
		Name: name, Key: string(host) + "/" + name, Address: driver.Target(), Driver: driver, Storage: cfg.Storage, Session: c.RunTimeout + 5*time.Second,
		Chassis: c.Chassis(), Completion: driver.Completion(), OnAtBoot: c.Unfences(),
	}, nil
}

// listenLocal opens the socket for operators on this host. It is for root, and the
// user that the agent runs as: the file's mode says so, and the kernel of who connects.
func listenLocal(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	if err := removeSocket(path); err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	old := unix.Umask(0o177)
	l, err := net.Listen("unix", path) //nolint:forbidigo // a socket of this host, not of the network
	unix.Umask(old)
	if err != nil {
		return nil, fmt.Errorf("open local socket: %w", err)
	}
	return ownersOnly{l}, nil
}

// ownersOnly lets nobody in but root and the user that this process runs as, also when
// somebody changed the mode of the socket's file.
type ownersOnly struct{ net.Listener }

func (l ownersOnly) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if uid, err := peerUser(conn); err == nil && (uid == 0 || int(uid) == os.Geteuid()) {
			return conn, nil
		}
		_ = conn.Close()
	}
}

// peerUser is whom the kernel names as the other end of a connection on this host.
func peerUser(conn net.Conn) (uid uint32, err error) {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return 0, errors.New("no socket of this host")
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var cred *unix.Ucred
	if cerr := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); cerr != nil || err != nil {
		return 0, errors.Join(cerr, err)
	}
	return cred.Uid, nil
}

// removeSocket removes the socket that an agent left behind which was killed.
// What is not a socket is somebody else's.
func removeSocket(path string) error {
	if found, err := staleSocket(path); !found {
		return err
	}
	return os.Remove(path)
}

// staleSocket reports whether a socket is at path. Any other file there is an error.
func staleSocket(path string) (bool, error) {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case info.Mode().Type() != os.ModeSocket:
		return false, fmt.Errorf("%s is in the way, and is not a socket", path)
	}
	return true, nil
}
