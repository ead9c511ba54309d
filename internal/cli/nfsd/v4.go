package nfsd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// findV4 reads /proc/fs/nfsd/clients, which has one directory for each client.
func (s Server) findV4(addrs []netip.Addr) ([]Client, error) {
	root := filepath.Join(s.Proc, "fs/nfsd/clients")
	entries, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		if !s.serves("4") {
			return nil, nil
		}
		return nil, fmt.Errorf("%s does not exist: releasing NFSv4 locks needs Linux 5.3 or later", root)
	} else if err != nil {
		return nil, fmt.Errorf("list NFSv4 clients: %w", err)
	}
	var found []Client
	var errs []error
	for _, e := range entries {
		c, err := readV4(filepath.Join(root, e.Name()), addrs)
		switch {
		case isStateGone(err):
		case err != nil:
			errs = append(errs, fmt.Errorf("read NFSv4 client: %w", err))
		case c != nil:
			found = append(found, *c)
		}
	}
	return found, errors.Join(errs...)
}

// serves reports whether a major version of NFS is enabled. In doubt, it is.
func (s Server) serves(version string) bool {
	text, err := os.ReadFile(filepath.Join(s.Proc, "fs/nfsd/versions"))
	return err != nil || strings.Contains(string(text), "+"+version)
}

// readV4 returns the client in dir, or nil if it has none of the addresses.
func readV4(dir string, addrs []netip.Addr) (*Client, error) {
	info, err := os.ReadFile(filepath.Join(dir, "info"))
	if err != nil {
		return nil, err
	}
	peer, err := netip.ParseAddrPort(infoField(string(info), "address"))
	if err != nil {
		return nil, fmt.Errorf("%s/info has no usable address: %w", dir, err)
	}
	addr := canonical(peer.Addr())
	if !slices.Contains(addrs, addr) {
		return nil, nil
	}
	states, err := os.ReadFile(filepath.Join(dir, "states"))
	if err != nil {
		return nil, err
	}
	return &Client{
		Address: addr, Version: 4, Name: infoField(string(info), "name"), Locks: strings.Count(string(states), "{ type: lock,"),
		dir: dir, minor: infoField(string(info), "minor version"),
	}, nil
}

func infoField(info, name string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, name+": "); ok {
			return strings.Trim(value, "\"\n")
		}
	}
	return ""
}

// expireClient ends a client's lease, which drops its locks, opens and delegations,
// and checks that the kernel has removed the client.
func expireClient(ctx context.Context, dir string) error {
	// The kernel blocks the write until its callbacks to the client have ended, and
	// the write cannot be interrupted. On timeout the goroutine is left to the
	// process's exit.
	written := make(chan error, 1)
	go func() { written <- writeExisting(filepath.Join(dir, "ctl"), "expire\n") }()
	select {
	case err := <-written:
		if err != nil && !isStateGone(err) {
			return err
		}
	case <-ctx.Done():
		return fmt.Errorf("the kernel has not finished expiring %s: %w", dir, ctx.Err())
	}
	_, err := os.ReadFile(filepath.Join(dir, "info"))
	switch {
	case isStateGone(err):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("the kernel still lists the client in %s after expiring it", dir)
}

func writeExisting(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// isStateGone reports whether an error means that a client's state no longer exists.
func isStateGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENXIO)
}
