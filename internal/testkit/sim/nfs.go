package sim

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
)

// Events of the NFS server.
const (
	// NFSCall is a host's connection to the server, before it is served.
	NFSCall What = "nfs-call"
	// LocksReleased is the end of a host's locks at another host's request.
	LocksReleased What = "locks-released"
)

// storageNetwork is the number of the network on which hypervisors reach the server.
const storageNetwork = 9

// nfsServer serves the VMs' disks, and checks that no running host loses its locks (P11).
type nfsServer struct {
	c       *Cluster
	refuses atomic.Bool // see BreakNFSCalls

	mu      sync.Mutex
	daemons map[int]*nfs4fake.Server // see Scenario.NFSDaemon
	mounts  []nfsMount               // by verifier
	late    []lateWrite
}

type nfsMount struct {
	host   *Host
	boot   haven.BootID
	daemon *nfs4fake.Server
}

func newNFSServer(c *Cluster) *nfsServer {
	return &nfsServer{c: c, daemons: map[int]*nfs4fake.Server{}}
}

// daemonFor returns the daemon that a new connection of a host reaches.
func (s *nfsServer) daemonFor(h *Host) *nfs4fake.Server {
	n := 0
	if s.c.s.NFSDaemon != nil {
		n = s.c.s.NFSDaemon(h)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.daemons[n] == nil {
		s.daemons[n] = nfs4fake.New()
		if s.c.s.FreeBSD {
			s.daemons[n] = nfs4fake.NewFreeBSD()
		}
		s.daemons[n].OnDrop = s.dropped
	}
	return s.daemons[n]
}

// RestartNFS makes the NFS server forget all clients. The running hosts reconnect, as soon as their NFS gates let them.
func (c *Cluster) RestartNFS() {
	c.nfs.mu.Lock()
	for _, daemon := range c.nfs.daemons {
		daemon.Restart()
	}
	c.nfs.mu.Unlock()
	for _, h := range c.hosts {
		c.nfs.mount(h)
	}
}

// BreakNFSCalls makes the NFS server refuse new connections, as the agents make them, or accept them again.
func (c *Cluster) BreakNFSCalls(on bool) {
	c.recordFault(on, nil, "the NFS server refuses new connections")
	c.nfs.refuses.Store(on)
}

func (s *nfsServer) hostName(h *Host) string {
	if s.c.s.HostName != nil {
		return s.c.s.HostName(h)
	}
	return string(h.ID)
}

func (s *nfsServer) owner(h *Host) string { return fakehost.NFSOwner(s.hostName(h)) }

// mount is what a hypervisor does at the end of its boot. It may hold locks from then on.
func (s *nfsServer) mount(h *Host) {
	boot := h.Boot()
	if !s.c.s.NFS || h.Witness || boot == "" {
		return
	}
	if h.GateClosed() {
		return
	}
	daemon := s.daemonFor(h)
	s.mu.Lock()
	verifier := uint64(len(s.mounts))
	s.mounts = append(s.mounts, nfsMount{h, boot, daemon})
	s.mu.Unlock()
	daemon.Mount(s.owner(h), verifier)
	s.c.World.ReleaseLocks(h.ID)
}

func (s *nfsServer) dropped(owner string, verifier uint64) {
	s.mu.Lock()
	m := s.mounts[verifier]
	s.mu.Unlock()
	closedForGood := m.host.GateClosed() && s.c.check.isRevoked(m.boot)
	if m.host.bootIs(m.boot) && !closedForGood {
		s.c.check.violate("P11", "the locks of %s were released while it was running", m.host.ID)
	}
	s.c.World.ReleaseLocks(m.host.ID)
	s.c.emit(Event{What: LocksReleased, Host: m.host.ID, Boot: m.boot, Text: owner})
}

func (h *Host) storageAddress() netip.Addr { return netip.AddrFrom4(address(storageNetwork, h.n)) }

// onStorageNetwork reports whether the host's packets reach the NFS server, and other hosts' storage addresses.
func (h *Host) onStorageNetwork() bool {
	return h.c.datastoreAt(Pool).access.pathFault(h.ID).takesWrites()
}

// storagePort is the storage network as one process reaches it.
type storagePort struct {
	s *nfsServer
	l *processRun
}

func (p storagePort) dial(ctx context.Context, _ netip.AddrPort) (net.Conn, error) {
	c, h := p.s.c, p.l.h
	c.emit(Event{What: NFSCall, Host: h.ID})
	if err := p.l.gate(ctx); err != nil {
		return nil, err
	}
	if h.Witness || !c.pool.works(h.ID) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if p.s.refuses.Load() {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	daemon := p.s.daemonFor(h)
	c.wg.Go(func() { daemon.Serve(far) })
	return near, nil
}

// Ping reaches the storage addresses of running hosts, and nothing else. An NFS gate does not stop it.
func (p storagePort) Ping(ctx context.Context, addr netip.Addr) (haven.Tri, string) {
	for _, h := range p.s.c.hosts {
		runs := h.Boot() != "" && !h.frozen()
		if h.storageAddress() == addr && runs && h.onStorageNetwork() {
			return haven.Yes, ""
		}
	}
	<-ctx.Done()
	return haven.Unknown, "no answer on the storage network"
}

// Gateways returns none.
func (storagePort) Gateways() ([]netip.Addr, error) { return nil, nil }
