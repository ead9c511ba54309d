// Package nfsd makes the Linux kernel's NFS server drop the locks of one client, or
// refuse its writes. It runs on the server, as root. It does not know whether
// the client is dead: that is the caller's responsibility.
package nfsd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"

	"github.com/haven-ha/haven/internal/netx"
)

// Server holds the paths and addresses through which the kernel's NFS server is controlled.
type Server struct {
	Proc     string // mount point of procfs
	StatdDir string // rpc.statd's state directory, which contains sm/
	Rpcbind  netip.AddrPort
	Net      netx.Stack

	// The rest is needed only to deny a client.
	Etab        string // the table of active exports
	ExportsFile string
	ExportsDir  string // exportfs reads its *.exports files
	Exportfs    func(ctx context.Context, args ...string) error
	// TrueNASMarker is a file that exists only on TrueNAS.
	TrueNASMarker string
	// CoveredExports limits a denial to these exported paths. If it is empty, all are covered.
	CoveredExports []string
	// MountedDirs lists the server's directories that the host has mounted. The host never counts as denied
	// while one of them is on a writable export that is not covered.
	MountedDirs []string
}

// DefaultStatdDir is where rpc.statd keeps its state on Debian and SUSE. Red Hat
// uses its subdirectory statd, which is searched too.
const DefaultStatdDir = "/var/lib/nfs"

// Local returns the NFS server of this machine.
func Local(statdDir string) Server {
	return Server{
		Proc: "/proc", StatdDir: statdDir, Rpcbind: netip.AddrPortFrom(loopback(), 111), Net: netx.Real{},
		Etab: "/var/lib/nfs/etab", ExportsFile: "/etc/exports", ExportsDir: "/etc/exports.d", Exportfs: runExportfs,
		TrueNASMarker: "/usr/bin/midclt",
	}
}

func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// Client is one NFS client that the server keeps state for.
type Client struct {
	Address netip.Addr `json:"address"`
	Version int        `json:"version"`        // 3 or 4
	Name    string     `json:"name,omitempty"` // as an NFSv4 client calls itself
	// Locks is, for NFSv4, the number of lock states (one per file and lock owner)
	// that the client held. For NFSv3 the kernel does not say who holds a lock, so it
	// is the number of locks on the server that ended during the release.
	Locks    int  `json:"locks"`
	Released bool `json:"released"`

	dir     string      // of an NFSv4 client
	minor   string      // its minor version
	monitor statdRecord // of an NFSv3 client
}

// FindClients returns the clients at the given addresses. It may return clients and an
// error: then some of the server's state could not be read.
func (s Server) FindClients(addrs []netip.Addr) ([]Client, error) {
	if err := s.checkRunning(); err != nil {
		return nil, err
	}
	v3, err3 := s.findV3(addrs)
	v4, err4 := s.findV4(addrs)
	return append(v3, v4...), errors.Join(err3, err4)
}

func (s Server) checkRunning() error {
	if _, err := os.Stat(filepath.Join(s.Proc, "fs/nfsd/versions")); err != nil {
		return fmt.Errorf("this machine does not run the kernel's NFS server; run the command on the server: %w", err)
	}
	return nil
}

// ReleaseLocks drops all locks of the clients that FindClients returned, and sets Released on
// each one for which the kernel confirmed it. A failure with one client does not
// keep the others from being released.
func (s Server) ReleaseLocks(ctx context.Context, clients []Client) error {
	errs := make([]error, len(clients))
	// NFSv3 comes first and one at a time, so that its locks can be counted.
	for i := range clients {
		if c := &clients[i]; c.Version == 3 {
			errs[i] = s.releaseV3(ctx, c)
		}
	}
	var wg sync.WaitGroup
	for i := range clients {
		if c := &clients[i]; c.Version == 4 {
			wg.Go(func() { errs[i] = expireClient(ctx, c.dir) })
		}
	}
	wg.Wait()
	for i, err := range errs {
		clients[i].Released = err == nil
		if err != nil {
			errs[i] = fmt.Errorf("release the NFSv%d locks of %s: %w", clients[i].Version, clients[i].Address, err)
		}
	}
	return errors.Join(errs...)
}

// canonical makes two spellings of one address compare equal.
func canonical(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }
