package minicluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	// nfsLeaseTime is how long the NFS server keeps the locks of a host without power, unless Haven releases them.
	nfsLeaseTime = 90 * time.Second
	// sharedDir is where package world puts the disks of VMs.
	sharedDir = "/shared"
	// gatePoll is how often a request behind a closed NFS gate looks whether it has opened.
	gatePoll = 250 * time.Millisecond
)

// nas is the NFS server of a cluster with Options.Lease.
type nas struct {
	*nfs4fake.Server

	mu     sync.Mutex
	mounts []haven.HostID // by verifier
}

func (c *Cluster) startNAS() {
	c.World.Leases(nfsLeaseTime)
	c.nas = &nas{Server: nfs4fake.New()}
	c.nas.OnDrop = func(_ string, verifier uint64) {
		c.nas.mu.Lock()
		defer c.nas.mu.Unlock()
		c.World.ReleaseLocks(c.nas.mounts[verifier])
	}
}

// nfsClient is one boot's access to the NFS server. It implements selffence.Gate and detect.Echo.
type nfsClient struct {
	h      *Host
	boot   haven.BootID
	uptime func() time.Duration
	gate   atomic.Pointer[fakehost.NFSGate] // nil until the agent attaches it
	helper *lease.Helper
}

// mountNFS mounts the storage once in each boot, which ends the locks of the previous one. The host is locked.
func (h *Host) mountNFS(boot haven.BootID) {
	c := h.c
	if old := h.nfs.Load(); c.nas == nil || h.isWitness() || (old != nil && old.boot == boot) {
		return
	}
	n := &nfsClient{h: h, boot: boot, uptime: bootClock()}
	n.helper = &lease.Helper{Boot: boot, Now: n.uptime, Find: n.state, Reset: h.reset, Log: c.opts.Log(h.ID)}
	h.nfs.Store(n)
	c.nas.mu.Lock()
	verifier := uint64(len(c.nas.mounts))
	c.nas.mounts = append(c.nas.mounts, h.ID)
	c.nas.mu.Unlock()
	c.nas.Mount(fakehost.NFSOwner(string(h.ID)), verifier)
	c.World.ReleaseLocks(h.ID)
}

// LeaseInForce reports whether the machine's kernel obeys the deadline of a storage lease.
func (h *Host) LeaseInForce() bool {
	g := h.nfsGate()
	return g != nil && g.State.InForce()
}

// gateClosed reports whether the machine's kernel drops NFS traffic. It takes no lock.
func (h *Host) gateClosed() bool {
	g := h.nfsGate()
	return g != nil && g.Closed()
}

func (h *Host) nfsGate() *fakehost.NFSGate {
	if n := h.nfs.Load(); n != nil {
		return n.gate.Load()
	}
	return nil
}

// storageAddress is the machine's address on the storage network. No socket has it.
func (h *Host) storageAddress() netip.Addr {
	a := h.Addr.As4()
	return netip.AddrFrom4([4]byte{10, 9, 1 + a[2] - h.c.opts.Net[1], a[3]})
}

// attachNFS gives an agent what it needs for storage leases, if the cluster has them.
func (h *Host) attachNFS(d *agent.Deps) {
	if h.c.nas == nil {
		return
	}
	d.EndLease = h.endLease
	n := h.nfs.Load()
	if n == nil { // a witness
		return
	}
	var mounts []fakehost.NFSMount
	for _, dir := range []string{sharedDir, filepath.Join(h.c.opts.Dir, "store")} {
		mounts = append(mounts, fakehost.NFSMount{Dir: dir, Version: "4.2", Client: h.storageAddress(), LeaseTime: nfsLeaseTime})
	}
	root := fakehost.KernelFiles(string(h.ID), mounts)
	d.Machine = diagnose.MountsOnly(root)
	d.NFS = &lockcheck.NFS{Dial: n.dial, Root: root, Holding: d.Machine.LockedMounts}
	d.Boottime = n.uptime
	d.Gate = n
	d.Echo = n
}

// endLease is the master's call to the helper of another machine.
func (h *Host) endLease(ctx context.Context, id haven.HostID, record lease.Record) (lease.Reply, error) {
	if answers, why := h.askHelper(ctx, id); answers != haven.Yes {
		return lease.Reply{}, errors.New(why)
	}
	if n := h.c.Host(id).nfs.Load(); n != nil {
		if reply, ok := n.helper.Record(record); ok {
			return reply, nil
		}
	}
	return lease.Reply{}, errors.New("this host has no NFS gate")
}

// extendLease has the heartbeats of the helper extend the lease, and returns their content.
func (n *nfsClient) extendLease(c *storagebeat.MonitorConfig, heartbeat storagebeat.Heartbeat) func() storagebeat.Heartbeat {
	var leased lease.Heartbeat // One goroutine calls both functions.
	c.Wrote = func(written storagebeat.Heartbeat) { leased.RecordWrite(n.uptime(), written.Store.String()) }
	return func() storagebeat.Heartbeat {
		leased = n.helper.State().NextHeartbeat(n.uptime())
		heartbeat.Lease = leased.Holds
		return heartbeat
	}
}

func (n *nfsClient) dial(ctx context.Context, _ netip.AddrPort) (net.Conn, error) {
	if err := (&gatedDevice{h: n.h}).gate(ctx); err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	n.h.c.wg.Go(func() { n.h.c.nas.Serve(far) })
	return near, nil
}

func (n *nfsClient) state() *lease.State {
	if g := n.gate.Load(); g != nil {
		return &g.State
	}
	return nil
}

func (n *nfsClient) Find() (*lease.State, error) { return n.state(), nil }

func (n *nfsClient) Enforce(_ context.Context, vms selffence.GatedVMs) (*lease.State, error) {
	n.gate.CompareAndSwap(nil, &fakehost.NFSGate{Machine: n.h.Machine, Uptime: n.uptime})
	g := n.gate.Load()
	g.Filter(vms)
	n.h.Machine.CheckStaleCopies() // The gate may have opened.
	return &g.State, nil
}

func (n *nfsClient) Missed(vms selffence.GatedVMs) error {
	g := n.gate.Load()
	if g == nil {
		return errors.New("its filters are not attached")
	}
	return g.Missed(vms)
}

func (n *nfsClient) Remove() error {
	n.gate.Store(nil)
	return nil
}

// Ping reaches the storage addresses of running machines, and nothing else.
func (n *nfsClient) Ping(ctx context.Context, addr netip.Addr) (haven.Tri, string) {
	for _, other := range n.h.c.hosts {
		if other.storageAddress() != addr || other.StoreHangs() || n.h.StoreHangs() {
			continue
		}
		if on, _ := other.Machine.On(); on {
			return haven.Yes, ""
		}
	}
	<-ctx.Done()
	return haven.Unknown, "no answer on the storage network"
}

// Gateways returns none.
func (*nfsClient) Gateways() ([]netip.Addr, error) { return nil, nil }
