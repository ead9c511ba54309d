package sim

import (
	"context"
	"net"
	"net/netip"
	"sync"

	"github.com/haven-ha/haven"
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
	*nfs4fake.Server
	c *Cluster

	mu     sync.Mutex
	mounts []nfsMount // by verifier
}

type nfsMount struct {
	host *Host
	boot haven.BootID
}

func newNFSServer(c *Cluster) *nfsServer {
	s := &nfsServer{Server: nfs4fake.New(), c: c}
	if c.s.FreeBSD {
		s.Server = nfs4fake.NewFreeBSD()
	}
	s.OnDrop = s.dropped
	return s
}

// RestartNFS makes the NFS server forget all clients. The running hosts reconnect.
func (c *Cluster) RestartNFS() {
	c.nfs.Restart()
	for _, h := range c.hosts {
		c.nfs.mount(h)
	}
}

func (s *nfsServer) hostName(h *Host) string {
	if s.c.s.HostName != nil {
		return s.c.s.HostName(h)
	}
	return string(h.ID)
}

// mount is what a hypervisor does at the end of its boot. It may hold locks from then on.
func (s *nfsServer) mount(h *Host) {
	boot := h.Boot()
	if !s.c.s.NFS || h.Witness || boot == "" {
		return
	}
	s.mu.Lock()
	verifier := uint64(len(s.mounts))
	s.mounts = append(s.mounts, nfsMount{h, boot})
	s.mu.Unlock()
	s.Mount("Linux NFSv4.2 "+s.hostName(h), verifier)
	s.c.World.ReleaseLocks(h.ID)
}

func (s *nfsServer) dropped(owner string, verifier uint64) {
	s.mu.Lock()
	m := s.mounts[verifier]
	s.mu.Unlock()
	if m.host.bootIs(m.boot) {
		s.c.check.violate("P11", "the locks of %s were released while it was running", m.host.ID)
	}
	s.c.World.ReleaseLocks(m.host.ID)
	s.c.emit(Event{What: LocksReleased, Host: m.host.ID, Boot: m.boot, Text: owner})
}

func (h *Host) storageAddress() netip.Addr { return netip.AddrFrom4(address(storageNetwork, h.n)) }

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
	near, far := net.Pipe()
	c.wg.Go(func() { p.s.Serve(far) })
	return near, nil
}

// Ping reaches the storage addresses of running hosts, and nothing else.
func (p storagePort) Ping(ctx context.Context, addr netip.Addr) (haven.Tri, string) {
	for _, h := range p.s.c.hosts {
		if h.storageAddress() == addr && h.Boot() != "" && !h.frozen() && p.s.c.pool.works(h.ID) {
			return haven.Yes, ""
		}
	}
	<-ctx.Done()
	return haven.Unknown, "no answer on the storage network"
}

// Gateways returns none.
func (storagePort) Gateways() ([]netip.Addr, error) { return nil, nil }
