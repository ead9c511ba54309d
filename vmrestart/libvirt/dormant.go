package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// socketProbeInterval is how long a socket is not probed again after it accepted a connection.
// Connections would pile up in the backlog of a hung libvirtd (P8).
const socketProbeInterval = 10 * time.Second

var uuidElement = regexp.MustCompile(`<uuid>([^<]*)</uuid>`)

// Dormant lists the VMs of a host whose libvirtd is not running: all with a process, a definition or a
// state file. These run, or may run once libvirtd starts. It fails if anything listens on the socket
// of libvirtd, virtproxyd or virtqemud, because a request to start any VM may be queued there (P1).
func (c *Client) Dormant(ctx context.Context) ([]haven.VMID, error) {
	for _, socket := range []string{c.opts.Socket, qemuSocket(c.opts.Socket)} {
		if socket != "" && c.mayListen(ctx, socket) {
			return nil, fmt.Errorf("a daemon may be listening on %s", socket)
		}
	}
	defined, err := domainUUIDsIn(c.opts.ConfigDir)
	if err != nil {
		return nil, err
	}
	var active []haven.VMID
	if _, err := os.Stat(c.opts.StateDir); !errors.Is(err, fs.ErrNotExist) { // Without it, libvirtd has not run in this boot.
		if active, err = domainUUIDsIn(c.opts.StateDir); err != nil {
			return nil, err
		}
	}
	processes, err := c.procs.Scan(ctx)
	if err != nil {
		return nil, err
	}
	all := slices.Concat(defined, active, processes)
	slices.Sort(all)
	return slices.Compact(all), nil
}

// mayListen returns false only if the kernel reports that nothing listens on the socket.
func (c *Client) mayListen(ctx context.Context, socket string) bool {
	if at := c.socketAcceptedAt.Load(); at != nil && time.Since(*at) < socketProbeInterval {
		return true
	}
	conn, err := c.opts.Net.DialContext(ctx, "unix", socket)
	if err == nil {
		now := time.Now()
		c.socketAcceptedAt.Store(&now)
		_ = conn.Close()
	}
	return !nobodyListens(err)
}

// domainUUIDsIn returns the UUIDs in a directory of libvirt's domain files. A file without a UUID is an
// error, because it could belong to any VM.
func domainUUIDsIn(dir string) ([]haven.VMID, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var ids []haven.VMID
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".xml" {
			continue
		}
		path := filepath.Join(dir, e.Name())
		xml, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		found := uuidElement.FindAllSubmatch(xml, -1)
		if len(found) == 0 {
			return nil, fmt.Errorf("%s names no UUID", path)
		}
		for _, match := range found {
			id, err := haven.ParseVMID(string(match[1]))
			if err != nil {
				return nil, fmt.Errorf("%s: %w", path, err)
			}
			ids = append(ids, id)
		}
	}
	return ids, nil
}
