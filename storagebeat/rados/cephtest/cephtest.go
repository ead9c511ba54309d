// Package cephtest starts a Ceph cluster of one host or of several for tests. The
// cluster keeps its data in memory and in a temporary directory, and requires cephx.
// It listens on loopback, or in a given network namespace, which needs root. The
// required packages are listed in test/lab/packages-ceph.txt.
package cephtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
	"uuid"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// programs lists the required executables.
var programs = []string{"ceph", "ceph-mon", "ceph-osd", "ceph-authtool", "monmaptool"}

// ErrNotInstalled is returned when this machine has no Ceph.
var ErrNotInstalled = errors.New("ceph is not installed")

// Timeouts, long enough for a busy machine.
const (
	monitorTime = 60 * time.Second
	osdTime     = 60 * time.Second
	stopTime    = 10 * time.Second
	commandTime = 20 * time.Second
)

// Config selects where the cluster listens.
type Config struct {
	// Netns is the path of the cluster's network namespace, and Address is its IP address
	// there. If both are empty, the cluster uses loopback in the current namespace.
	Netns, Address string
}

// Cluster is a running cluster.
type Cluster struct {
	Dir     string
	Monitor *Daemon
	OSD     *Daemon

	cfg Config
}

// Start creates a cluster and waits until its OSD is up. After a successful Start
// the caller must call Close.
func Start(ctx context.Context, cfg Config) (_ *Cluster, err error) {
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotInstalled, err)
		}
	}
	// Keep the path short, because the directory holds Unix sockets.
	dir, err := os.MkdirTemp("", "ceph-")
	if err != nil {
		return nil, err
	}
	c := &Cluster{Dir: dir, cfg: cfg}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	for _, d := range []string{"mon", "osd", "run", "log"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o700); err != nil {
			return nil, err
		}
	}
	if err := c.startMonitor(ctx); err != nil {
		return nil, fmt.Errorf("start monitor: %w", err)
	}
	if err := c.startOSD(ctx); err != nil {
		return nil, fmt.Errorf("start OSD: %w", err)
	}
	return c, nil
}

// Conf is the path of the configuration for clients.
func (c *Cluster) Conf() string { return filepath.Join(c.Dir, "ceph.conf") }

// keyring returns the path of a user's keyring.
func (c *Cluster) keyring(user string) string {
	return filepath.Join(c.Dir, "client."+user+".keyring")
}

// MakeUser creates a user with capabilities, such as "osd", "allow rw", and writes
// its keyring where the client configuration expects it.
func (c *Cluster) MakeUser(ctx context.Context, name string, caps ...string) error {
	_, err := c.Ceph(ctx, append([]string{"auth", "get-or-create", "client." + name, "-o", c.keyring(name)}, caps...)...)
	return err
}

func (c *Cluster) startMonitor(ctx context.Context) error {
	fsid, address := newUUID(), "v2:"+net.JoinHostPort(c.cfg.Address, "3300")
	if c.cfg.Netns == "" {
		c.cfg.Address = "127.0.0.1"
		free, err := freeAddress()
		if err != nil {
			return err
		}
		address = "v2:" + free
	}
	if err := os.WriteFile(c.Conf(), []byte(c.config(fsid, address)), 0o600); err != nil {
		return err
	}
	keyring, monmap := filepath.Join(c.Dir, "mon.keyring"), filepath.Join(c.Dir, "monmap")
	for _, command := range [][]string{
		{"ceph-authtool", "--create-keyring", keyring, "--gen-key", "-n", "mon.", "--cap", "mon", "allow *"},
		{"ceph-authtool", c.keyring("admin"), "--create-keyring", "--gen-key", "-n", "client.admin", "--cap", "mon", "allow *", "--cap", "osd", "allow *"},
		{"ceph-authtool", keyring, "--import-keyring", c.keyring("admin")},
		{"monmaptool", "--create", "--fsid", fsid, "--addv", "a", "[" + address + "]", "--clobber", monmap},
		{"ceph-mon", "--mkfs", "-i", "a", "--monmap", monmap, "--keyring", keyring, "-c", c.Conf()},
	} {
		if _, err := c.run(ctx, command...); err != nil {
			return err
		}
	}
	c.Monitor = c.daemon("mon", "ceph-mon", "-i", "a", "-c", c.Conf(), "-f")
	if err := c.Monitor.Start(); err != nil {
		return err
	}
	return c.WaitFor(ctx, monitorTime, "a monitor with a quorum", func(ctx context.Context) error {
		_, err := c.Ceph(ctx, "mon", "stat")
		return err
	})
}

func (c *Cluster) startOSD(ctx context.Context) error {
	id := newUUID()
	if _, err := c.Ceph(ctx, "osd", "new", id); err != nil {
		return err
	}
	if _, err := c.Ceph(ctx, "auth", "get-or-create", "osd.0", "mon", "allow profile osd", "osd", "allow *", "-o", filepath.Join(c.Dir, "osd", "keyring")); err != nil {
		return err
	}
	if _, err := c.run(ctx, "ceph-osd", "-i", "0", "-c", c.Conf(), "--mkfs", "--osd-uuid", id); err != nil {
		return err
	}
	c.OSD = c.daemon("osd", "ceph-osd", "-i", "0", "-c", c.Conf(), "-f")
	if err := c.OSD.Start(); err != nil {
		return err
	}
	return c.WaitOSD(ctx)
}

// WaitOSD waits until the monitor says that the OSD is up.
func (c *Cluster) WaitOSD(ctx context.Context) error {
	return c.WaitFor(ctx, osdTime, "an OSD that is up", func(ctx context.Context) error {
		out, err := c.Ceph(ctx, "osd", "stat")
		if err == nil && !strings.Contains(out, "1 up") {
			err = errors.New(out)
		}
		return err
	})
}

// MakePool makes a pool that is ready for use.
func (c *Cluster) MakePool(ctx context.Context, name string) error {
	_, err := c.Ceph(ctx, "osd", "pool", "create", name, "4")
	return err
}

// RBD runs the rbd program as the administrator.
func (c *Cluster) RBD(ctx context.Context, args ...string) (string, error) {
	return c.run(ctx, append([]string{"rbd", "-c", c.Conf()}, args...)...)
}

// config returns the ceph.conf for daemons and clients. Its settings are unsafe for
// real data.
func (c *Cluster) config(fsid, monitor string) string {
	ipv6 := strings.Contains(c.cfg.Address, ":")
	return fmt.Sprintf(`[global]
fsid = %[2]s
mon_host = [%[3]s]
auth_cluster_required = cephx
auth_service_required = cephx
auth_client_required = cephx
osd_pool_default_size = 1
osd_pool_default_min_size = 1
mon_allow_pool_size_one = true
mon_warn_on_pool_no_redundancy = false
# Without a replica, a placement group whose read lease ends while the OSD is paused can
# stay "laggy" and serve nothing. This lease outlasts any test.
osd_pool_default_read_lease_ratio = 180
osd_crush_chooseleaf_type = 0
ms_bind_ipv4 = %[5]t
ms_bind_ipv6 = %[6]t
public_addr = %[4]s
run_dir = %[1]s/run
admin_socket = %[1]s/run/$name.$pid.asok
pid_file =
log_file = %[1]s/log/$name.log
setuser_match_path =
[client]
keyring = %[1]s/client.$id.keyring
[mon]
mon_data = %[1]s/mon
mon_initial_members = a
mon_data_avail_crit = 1
[osd]
osd_data = %[1]s/osd
osd_objectstore = memstore
memstore_device_bytes = 268435456
osd_memory_target = 939524096
`, c.Dir, fsid, monitor, c.cfg.Address, !ipv6, ipv6)
}

// Ceph runs one of the administrator's commands.
func (c *Cluster) Ceph(ctx context.Context, args ...string) (string, error) {
	return c.run(ctx, append([]string{"ceph", "-c", c.Conf(), "--connect-timeout", "10"}, args...)...)
}

// State returns the cluster's status, and the last lines of its daemons'
// logs, for a test that failed.
func (c *Cluster) State(ctx context.Context) string {
	var all strings.Builder
	for _, of := range []string{"status", "health"} {
		out, err := c.Ceph(ctx, of)
		fmt.Fprintf(&all, "ceph %s: %s %v\n", of, out, err)
	}
	logs, _ := filepath.Glob(filepath.Join(c.Dir, "log", "*"))
	for _, path := range logs {
		b, err := os.ReadFile(path)
		fmt.Fprintf(&all, "%s: %v\n%s\n", path, err, b[max(0, len(b)-6000):])
	}
	return all.String()
}

func (c *Cluster) run(ctx context.Context, command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	command = c.inNetns(command)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.WaitDelay = time.Second
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("run %s: %w: %s", strings.Join(command, " "), errors.Join(err, ctx.Err()), strings.TrimSpace(errOut.String()))
	}
	return strings.TrimSpace(out.String()), nil
}

// inNetns wraps a command in nsenter if the cluster has a namespace. nsenter execs the command, so the PID stays.
func (c *Cluster) inNetns(command []string) []string {
	if c.cfg.Netns == "" {
		return command
	}
	return append([]string{"nsenter", "--net=" + c.cfg.Netns, "--"}, command...)
}

// WaitFor polls ask until it succeeds, limit has passed or a daemon has exited.
func (c *Cluster) WaitFor(ctx context.Context, limit time.Duration, what string, ask func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := ask(ctx)
		if err == nil {
			return nil
		}
		for _, d := range []*Daemon{c.Monitor, c.OSD} {
			if d != nil && d.dead() {
				return fmt.Errorf("wait for %s: ceph-%s ended: %s", what, d.name, d.logTail())
			}
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return fmt.Errorf("waited %s for %s: %w", limit, what, err)
		}
	}
}

// Close ends the daemons and removes the directory.
func (c *Cluster) Close() error {
	var errs []error
	for _, d := range []*Daemon{c.OSD, c.Monitor} {
		if d != nil {
			errs = append(errs, d.Kill())
		}
	}
	return errors.Join(append(errs, os.RemoveAll(c.Dir))...)
}

// Daemon is one of the cluster's processes.
type Daemon struct {
	name    string
	command []string
	log     string

	cmd   *exec.Cmd
	ended chan struct{} // closed when cmd has exited
}

func (c *Cluster) daemon(name string, command ...string) *Daemon {
	return &Daemon{name: name, command: c.inNetns(command), log: filepath.Join(c.Dir, "log", name+".out")}
}

// Start starts the daemon unless it is running.
func (d *Daemon) Start() error {
	if d.cmd != nil && !d.dead() {
		return nil
	}
	log, err := os.OpenFile(d.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // The child has its own descriptor.
	cmd := exec.Command(d.command[0], d.command[1:]...)
	cmd.Dir = "/" // As under systemd. In Debian 13, osd_class_dir is a relative path.
	cmd.Stdout, cmd.Stderr = log, log
	// Use a separate process group, so that Ctrl-C reaches only the test.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started, ended := make(chan error, 1), make(chan struct{})
	go func() {
		// The kernel sends Pdeathsig when the thread that started the child exits, so
		// keep that thread locked until the child has exited.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // Tests kill daemons, so the exit status is ignored.
			close(ended)
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	d.cmd, d.ended = cmd, ended
	return nil
}

// Signal sends the daemon a signal, such as SIGSTOP or SIGCONT.
func (d *Daemon) Signal(sig syscall.Signal) error { return d.cmd.Process.Signal(sig) }

// Kill sends SIGKILL and waits for the daemon to exit.
func (d *Daemon) Kill() error {
	if d.cmd == nil {
		return nil
	}
	if err := d.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill ceph-%s: %w", d.name, err)
	}
	select {
	case <-d.ended:
		return nil
	case <-time.After(stopTime):
		return fmt.Errorf("kill ceph-%s: process %d is still there after %s", d.name, d.cmd.Process.Pid, stopTime)
	}
}

func (d *Daemon) dead() bool {
	select {
	case <-d.ended:
		return true
	default:
		return false
	}
}

func (d *Daemon) logTail() string {
	b, err := os.ReadFile(d.log)
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-1000):])
}

// freeAddress returns a loopback address with an unused port.
func freeAddress() (string, error) {
	l, err := netx.Real{}.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}

func newUUID() string { return uuid.NewV4().String() }
