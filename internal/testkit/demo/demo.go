package demo

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// demo is the cluster with its VMs, and what really happened in it.
type demo struct {
	cluster *minicluster.Cluster
	client  *client.Client
	signer  pki.Pair
	truth   *truth
	logs    *os.File
	vms     []haven.VMID
	names   map[haven.VMID]string
	// addresses has those of the simulated hosts, but not of their BMCs.
	addresses map[netip.Addr]bool
	// asOperator and asAdmin are the agents' API, for the page; see admin.go.
	asOperator, asAdmin http.Handler

	joining sync.Mutex // one join at a time

	switching sync.Mutex            // one fault at a time
	unplugged map[haven.HostID]bool // hosts without mains power
	brokenFan map[haven.HostID]bool
	hadLease  map[haven.HostID]bool // whether a storage lease was in force when the host was unplugged

	closed chan struct{}
	fans   sync.WaitGroup // see stopFanOnceRead

	mu    sync.Mutex
	first haven.HostID // whom to ask first: the master, as far as is known
}

// bmcPassword is the password of the simulated BMCs.
const bmcPassword = "demo-password"

func newDemo(o options, dir string) (*demo, error) {
	dir, err := filepath.Abs(dir) // The store children want it so.
	if err != nil {
		return nil, err
	}
	logs, err := os.OpenFile(filepath.Join(dir, "agents.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	d := &demo{
		truth: newTruth(), logs: logs, names: map[haven.VMID]string{}, addresses: map[netip.Addr]bool{},
		unplugged: map[haven.HostID]bool{}, brokenFan: map[haven.HostID]bool{}, hadLease: map[haven.HostID]bool{},
		closed: make(chan struct{}),
	}
	machines := o.hosts + 1 // with the spare one
	network := freeNet(machines)
	for i := range machines {
		d.addresses[minicluster.Address(network, i)] = true
	}
	vms := siteVMs(o.vms)
	log := slog.New(slog.NewTextHandler(logs, nil))
	d.cluster, err = minicluster.New(minicluster.Options{
		Hosts: o.hosts, Spare: true, Lease: true, Dir: dir, StoreChild: []string{"/proc/self/exe", storeChild}, Net: network,
		MemoryMiB: hostMemoryMiB(vms),
		Config:    func(yaml string) string { return withZones(asAfterInit(yaml), o.hosts) },
		Sensors:   sensors(true),
		Deps:      d.confine,
		OnEvent:   d.truth.note,
		Secrets:   &minicluster.Secrets{BMC: bmcPassword, Gossip: []byte((rand.Text() + rand.Text())[:32])},
		Log:       func(host haven.HostID) *slog.Logger { return log.With("self", host) },
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the cluster: %w", err), logs.Close())
	}
	if d.client, err = d.cluster.Client(); err != nil {
		return nil, errors.Join(err, d.close())
	}
	if d.signer, err = d.cluster.CA().IssueSigner(pki.DefaultHostLifetime); err != nil {
		return nil, errors.Join(err, d.close())
	}
	if d.asAdmin, err = d.cluster.Gateway("demo", pki.RoleAdmin); err != nil {
		return nil, errors.Join(err, d.close())
	}
	if d.asOperator, err = d.cluster.Gateway("demo", pki.RoleOperator); err != nil {
		return nil, errors.Join(err, d.close())
	}
	for i, vm := range vms {
		if err := d.userStarts(vm, d.cluster.Hosts()[i%o.hosts]); err != nil {
			return nil, errors.Join(err, d.close())
		}
	}
	return d, nil
}

// userStarts starts a VM on a host as its user does, who knows nothing of Haven.
func (d *demo) userStarts(vm vmSpec, h *minicluster.Host) error {
	id := haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", len(d.vms)+1))
	d.cluster.World.SetGuest(id, busyGuest())
	_, err := h.Machine.UserStart(vm.xml(id))
	d.vms, d.names[id] = append(d.vms, id), vm.name
	return err
}

func (d *demo) close() error {
	close(d.closed)
	d.fans.Wait()
	d.cluster.Close()
	return d.logs.Close()
}

func (d *demo) whatIsReal() string {
	return fmt.Sprintf(`Haven demo: %d hosts in two racks with %d VMs, all in this process.
  Real:       Haven's agents, with gossip, Raft, TLS, storage heartbeats and IPMI
  Simulated:  the hosts, their BMCs, the NFS server, libvirt and the VMs
`, len(d.cluster.Hosts()), len(d.vms))
}

// freeNet picks a part of 127/8 in which nobody listens where the hosts will.
func freeNet(hosts int) [2]byte {
	var pick [2]byte
	for range 20 {
		_, _ = rand.Read(pick[:]) // It never fails.
		pick[0] = 64 + pick[0]%128
		if netIsFree(pick, hosts) {
			break
		}
	}
	return pick
}

func netIsFree(pick [2]byte, hosts int) bool {
	for i := range hosts {
		for _, port := range []uint16{minicluster.APIPort, minicluster.GossipPort} {
			l, err := net.Listen("tcp", netip.AddrPortFrom(minicluster.Address(pick, i), port).String())
			if err != nil {
				return false
			}
			_ = l.Close() // Nothing was accepted on it.
		}
	}
	return true
}

// perHost bounds one attempt to ask one agent; the next one is asked then. An
// agent needs two seconds to find that the master does not answer it.
const perHost = 3 * time.Second

// get asks the master, or another agent when the master does not answer. Only
// agents that run and can be reached are asked.
func (d *demo) get(ctx context.Context, path string, out any) error {
	err := errors.New("no agent is running and reachable")
	for _, h := range d.order() {
		ask, cancel := context.WithTimeout(ctx, perHost)
		err = d.client.Get(ask, h.ID, path, out)
		cancel()
		if e, ok := errors.AsType[*client.Error](err); err == nil || ok && e.Status/100 == 4 || ctx.Err() != nil {
			return err
		}
	}
	return err
}

// order lists the agents to ask, the likely master first.
func (d *demo) order() []*minicluster.Host {
	d.mu.Lock()
	first := d.first
	d.mu.Unlock()
	hosts := slices.DeleteFunc(slices.Clone(d.cluster.Hosts()), func(h *minicluster.Host) bool {
		return !h.AgentRuns() || h.NetworkCut()
	})
	if i := slices.IndexFunc(hosts, func(h *minicluster.Host) bool { return h.ID == first }); i > 0 {
		hosts = slices.Concat(hosts[i:], hosts[:i])
	}
	return hosts
}

// learn remembers who is master. From a host that could not reach it, the next
// one is asked.
func (d *demo) learn(st client.Status) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !st.Stale && st.Master != "":
		d.first = st.Master
	case st.Stale && d.first == st.Self || d.first == "":
		hosts := d.cluster.Hosts()
		i := slices.IndexFunc(hosts, func(h *minicluster.Host) bool { return h.ID == st.Self })
		d.first = hosts[(i+1)%len(hosts)].ID
	}
}

// adopt gives the cluster what "haven init" gives a new one: settings in the ledger, so that the page can change
// them, and a signer, so that a host can join.
func (d *demo) adopt(ctx context.Context) {
	d.postUntilDone(ctx, client.PathConfigAdopt, client.AdoptAct{})
	d.postUntilDone(ctx, client.PathSigner, client.SignerAct{
		Force: true, Certificate: string(d.signer.Cert), PrivateKey: string(d.signer.Key),
	})
}

// postUntilDone repeats a request that a cluster refuses while it forms, until it is done or the context ends.
func (d *demo) postUntilDone(ctx context.Context, path string, request any) {
	for {
		var answer json.RawMessage
		if hosts := d.order(); len(hosts) > 0 && d.client.Post(ctx, hosts[0].ID, path, request, &answer) == nil {
			return
		}
		if !sleep.For(ctx, time.Second) {
			return
		}
	}
}

// status asks how the cluster is.
func (d *demo) status(ctx context.Context) (st client.Status, err error) {
	if err = d.get(ctx, "/v1/status", &st); err == nil {
		d.learn(st)
	}
	return st, err
}
