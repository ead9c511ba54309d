// Package minicluster runs a whole cluster in one process, for the demo and for tests.
// The agents are real and use real gossip, Raft, TLS, HTTP, storage heartbeats in a
// directory, and IPMI over UDP to in-process BMCs. Machines and VMs are simulated in
// memory. Faults can be injected into each part.
package minicluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/fencing/ipmi"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/operator/nfssetup"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/loopnet"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/storagebeat"
)

// Options configures a cluster.
type Options struct {
	Hosts int
	// Spare adds a machine that is off and no member, until Host.Join.
	Spare bool
	// Lease puts the store and the VMs' disks on a simulated NFS server, and turns the storage lease on.
	Lease bool
	// Dir is where everything is kept; it must exist.
	Dir string
	// StoreChild starts a store's child process; see storagebeat.ChildMain.
	StoreChild []string
	// Childless does heartbeat I/O in this process, for clusters that are too large to have
	// a child process per host.
	Childless bool
	// Net is x and y of the addresses 127.x.y.z, which keeps clusters on one machine apart.
	// Each further hundred hosts use the next y.
	Net [2]byte
	// Config changes the YAML of the configuration; nil for nothing.
	Config func(yaml string) string
	// MemoryMiB is what each machine has.
	MemoryMiB uint64
	// DiskIdle is detection.disk_idle; 0 is the default of the configuration.
	DiskIdle time.Duration
	// Secrets replaces the fixed default secrets. If it is set, fence devices are built
	// from the configuration, as in havend.
	Secrets *Secrets
	// Files says that each host keeps its gossip keys and its certificate in files of its
	// own, as real ones do, so that they can be replaced.
	Files bool
	// NoServices makes hosts refuse to reboot or power off for a roll or a cluster shutdown.
	NoServices bool
	// Sensors are those that each BMC has at first.
	Sensors []ipmitest.Sensor
	// UUID returns a host's firmware UUID. It may be nil.
	UUID func(haven.HostID) string
	// NFS returns a host's NFS mounts and routes; nil for none.
	NFS func(*Host) *nfssetup.Machine
	// Deps changes what an agent is given; nil for nothing.
	Deps func(*agent.Deps)
	// OnEvent receives the world's events. It must not call back into the world.
	OnEvent func(world.Event)
	// Log makes the logger of one host.
	Log func(host haven.HostID) *slog.Logger
}

// Secrets holds the cluster's credentials, which must not appear in any output.
type Secrets struct {
	BMC    string // the password of all BMCs
	KG     string // the IPMI Kg key; empty for none
	Gossip []byte // 32 bytes
	// Launcher starts fence programs; see system.Real.
	Launcher []string
}

// Ports of the agents, on each machine's own address.
const (
	GossipPort = 7946
	APIPort    = 7947
	bmcPort    = 6623
)

// bmcPassword is the default password of all BMCs. It is long enough to search for in leak checks.
const bmcPassword = "knock-knock-bmc"

// Cluster is a running cluster.
type Cluster struct {
	World *world.World
	Net   *loopnet.Net

	opts    Options
	ca      *pki.CA
	key     cluster.Key
	config  *config.Config
	storeID storagebeat.StoreID
	hosts   []*Host // with the spare machine
	nas     *nas    // nil without Options.Lease
	wg      sync.WaitGroup
	closed  atomic.Bool
	readers chan struct{} // see inProcess
}

// New builds the cluster and powers every machine on.
func New(opts Options) (c *Cluster, err error) {
	c = &Cluster{World: world.Observed(opts.OnEvent), Net: loopnet.New(), opts: opts, readers: make(chan struct{}, 64)}
	made := c // Error returns set c to nil.
	defer func() {
		if err != nil {
			made.Close()
		}
	}()
	if c.ca, err = pki.NewCA("demo", pki.DefaultCALifetime); err != nil {
		return nil, err
	}
	key := sha256.Sum256([]byte("gossip in one process needs no secret"))
	c.key = key[:]
	if opts.Secrets != nil {
		c.key = opts.Secrets.Gossip
		if err := c.writeSecrets(); err != nil {
			return nil, err
		}
	}
	for i := range opts.Hosts {
		if err := c.addHost(i); err != nil {
			return nil, fmt.Errorf("host %d: %w", i+1, err)
		}
	}
	if opts.Spare {
		if err := c.addSpare(); err != nil {
			return nil, fmt.Errorf("spare host: %w", err)
		}
	}
	if opts.Lease {
		c.startNAS()
	}
	yaml := c.yaml()
	if opts.Config != nil {
		yaml = opts.Config(yaml)
	}
	if c.config, err = config.Parse("demo.yaml", []byte(yaml)); err != nil {
		return nil, err
	}
	if err := c.initStore(); err != nil {
		return nil, err
	}
	for _, h := range c.Hosts() {
		if err := h.PowerOn(); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// Address returns the address of the machine with index i. See Options.Net.
func Address(net [2]byte, i int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, net[0], net[1] + byte(i/100), byte(11 + i%100)})
}

func (c *Cluster) addHost(i int) error {
	h := &Host{
		ID: haven.HostID(fmt.Sprintf("kvm-%02d", i+1)), c: c,
		Addr: Address(c.opts.Net, i),
	}
	h.Machine = c.World.Add(h.ID, c.opts.MemoryMiB)
	h.Machine.SetGate(func(string) bool { return h.gateClosed() })
	pair, err := c.ca.IssueHost(h.ID, []netip.Addr{h.Addr}, pki.DefaultHostLifetime)
	if err != nil {
		return err
	}
	if h.creds, err = pki.NewCredentials("demo", c.ca.Pair().Cert, pair); err != nil {
		return err
	}
	h.pair = pair
	if c.opts.Files {
		if err := h.keepFiles(); err != nil {
			return err
		}
	}
	password, kg := c.boardSecrets()
	h.BMC, err = ipmitest.Start(c.bmcAddr(h), ipmitest.Config{
		Accounts: []ipmitest.Account{{Name: "haven", Password: password, Privilege: ipmitest.Operator}}, KG: kg,
		GUID: [16]byte{0xa1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14 + byte(i/100), c.opts.Net[1], byte(i + 1)}, Off: true,
		Sensors: c.opts.Sensors,
		OnPower: func(on bool) error {
			if on {
				return h.boot()
			}
			h.powerLost()
			return nil
		},
	})
	if err != nil {
		return fmt.Errorf("start BMC: %w", err)
	}
	c.hosts = append(c.hosts, h)
	return nil
}

// bmcAddr is on another address than the host: a BMC has its own network.
func (c *Cluster) bmcAddr(h *Host) string {
	a := h.Addr.As4()
	a[3] += 100
	return netip.AddrPortFrom(netip.AddrFrom4(a), bmcPort).String()
}

func (c *Cluster) yaml() string {
	dir, plug := c.opts.Dir, "pulled_plug: operator"
	if c.opts.Lease {
		plug = "lease: true"
	}
	var y strings.Builder
	fmt.Fprintf(&y, `
cluster: demo
data_dir: %[1]s/data
bootstrap_expect: %[2]d
gossip: {port: %[3]d, key_file: %[1]s/gossip.key}
api: {port: %[4]d, ca_file: %[1]s/ca.pem, cert_file: %[1]s/host.pem, key_file: %[1]s/host.key}
helper: {port: 8443, cert_file: %[1]s/host.pem, key_file: %[1]s/host.key, username: haven, password_file: %[1]s/helper.password}
heartbeat:
  stores: [{name: nfs1, type: dir, path: %[1]s/store}]
detection: {start_up_grace: 3s%[6]s}
fencing:
  action: off
  check_interval: 10s
  levels: [[bmc]]
  %[7]s
  devices: {bmc: {driver: ipmi, port: %[5]d, username: haven, password_file: %[1]s/bmc.password}}
restart: {memory_reserve_mib: 256}
hosts:
`, dir, c.opts.Hosts/2+1, GossipPort, APIPort, bmcPort, c.diskIdle(), plug)
	for _, h := range c.Hosts() {
		bmc := netip.MustParseAddrPort(c.bmcAddr(h)).Addr()
		fmt.Fprintf(&y, "  %s: {address: %s, fencing: {devices: {bmc: {address: %s}}}}\n", h.ID, h.Addr, bmc)
	}
	return y.String()
}

func (c *Cluster) initStore() error {
	path := filepath.Join(c.opts.Dir, "store")
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	const wait = 30 * time.Second // Nothing hangs yet, but the machine may be busy.
	child, err := c.childFor(path, wait)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	id, err := child.Init(ctx, storagebeat.InitOptions{Cluster: "demo"})
	if err != nil {
		return errors.Join(fmt.Errorf("init store: %w", err), child.Close())
	}
	c.storeID = id.ID
	// On a busy machine, the child may take longer to exit than Close waits.
	for err = child.Close(); errors.Is(err, storagebeat.ErrStuck) && ctx.Err() == nil; {
		err = child.Close()
	}
	return err
}

func (c *Cluster) child(path string) (*storagebeat.Child, error) {
	return c.childFor(path, 2*time.Second)
}

func (c *Cluster) childFor(path string, timeout time.Duration) (*storagebeat.Child, error) {
	return storagebeat.NewChild(storagebeat.ChildConfig{
		Command: c.opts.StoreChild, Path: path, Cluster: "demo", Timeout: timeout, Stderr: os.Stderr,
	})
}

// Client makes a client of the cluster's API, as an admin.
func (c *Cluster) Client() (*client.Client, error) {
	rt, err := c.transport("demo", pki.RoleAdmin)
	if err != nil {
		return nil, err
	}
	return client.New(rt), nil
}

// CA signs the certificates of the cluster.
func (c *Cluster) CA() *pki.CA { return c.ca }

// Config returns the configuration with which the agents start.
func (c *Cluster) Config() *config.Config { return c.config }

// DataDir is where the agent of a host keeps its data.
func (c *Cluster) DataDir(id haven.HostID) string { return filepath.Join(c.opts.Dir, string(id)) }

// Hosts returns the members, in order.
func (c *Cluster) Hosts() []*Host {
	if c.Spare() != nil {
		return c.hosts[:len(c.hosts)-1]
	}
	return c.hosts
}

// Host finds a member by name.
func (c *Cluster) Host(id haven.HostID) *Host {
	for _, h := range c.Hosts() {
		if h.ID == id {
			return h
		}
	}
	return nil
}

// Close ends everything.
func (c *Cluster) Close() {
	c.closed.Store(true)
	for _, h := range c.hosts {
		h.HangStore(false)
		h.powerLost()
		if err := h.BMC.Close(); err != nil {
			slog.New(slog.DiscardHandler).Debug("BMC did not close", "error", err)
		}
	}
	c.wg.Wait()
}

// fences builds a host's fence devices from the configuration; see power.Builder.
func (c *Cluster) fences(cfg *config.Config, secrets *config.Secrets, id haven.HostID) (power.HostDevices, error) {
	if s := c.opts.Secrets; s != nil {
		return system.Real{FenceLauncher: s.Launcher}.BuildFences(cfg, secrets, id)
	}
	h := c.Host(id)
	if h == nil {
		return power.HostDevices{}, nil
	}
	driver, err := ipmi.New(ipmi.Config{
		Net: netx.Real{}, Address: h.BMC.Addr(), Username: "haven", Password: func() (string, error) { return bmcPassword, nil },
	})
	return power.HostDevices{Levels: [][]power.Device{{{Name: "bmc", Key: h.BMC.Addr(), Address: h.BMC.Addr(), Driver: driver, Chassis: true}}}}, err
}
