package nfsd

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/netx/oncrpc"
)

// When lockd grants a client its first lock, it asks rpc.statd to monitor the
// client and hands over a cookie. When the client reports a reboot, statd calls
// lockd back with that cookie, and lockd drops the client's locks. This file makes
// the same callback from statd's record. The cookie selects exactly one client,
// with no name lookup; sm-notify, in contrast, also hits whoever sends it.

const (
	lockdProgram = 100021
	// lockdTimeout bounds one release. lockd replies after it has dropped the locks.
	lockdTimeout = 5 * time.Second
)

// statdRecord is one line of a file in statd's sm directory.
type statdRecord struct {
	program, version, procedure uint32 // of the callback
	cookie                      []byte
	name                        string // the client's address, unless nsm_use_hostnames is set
}

func parseMonitor(line string) (statdRecord, error) {
	var m statdRecord
	var caller uint32
	var cookie string
	_, err := fmt.Sscanf(line, "%x %x %x %x %s %s", &caller, &m.program, &m.version, &m.procedure, &cookie, &m.name)
	if err == nil {
		m.cookie, err = hex.DecodeString(cookie)
	}
	if err != nil || len(m.cookie) != 16 {
		return m, errors.New("not a record of rpc.statd")
	}
	return m, nil
}

func (s Server) findV3(addrs []netip.Addr) ([]Client, error) {
	files, err := s.statdFiles()
	errs := []error{err}
	var found []Client
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil && !isStateGone(err) {
			errs = append(errs, fmt.Errorf("read NFSv3 client: %w", err))
		}
		for line := range strings.Lines(string(text)) {
			m, err := parseMonitor(line)
			if err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", file, err))
				continue
			}
			addr, err := netip.ParseAddr(m.name)
			switch {
			case m.program != lockdProgram:
			case err != nil:
				errs = append(errs, fmt.Errorf("%s names an NFSv3 client by host name, so its address is unknown; set the sysctl fs.nfs.nsm_use_hostnames to 0 and restart the NFS server", file))
			case slices.Contains(addrs, canonical(addr)):
				found = append(found, Client{Address: canonical(addr), Version: 3, monitor: m})
			}
		}
	}
	return found, errors.Join(errs...)
}

// statdFiles lists the records of monitored hosts.
func (s Server) statdFiles() ([]string, error) {
	var files []string
	exists := false
	for _, sub := range []string{"sm", "statd/sm"} {
		dir := filepath.Join(s.StatdDir, sub)
		entries, err := os.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return files, fmt.Errorf("list NFSv3 clients: %w", err)
		}
		exists = true
		for _, e := range entries {
			// statd writes NAME.new and then renames it.
			if e.Type().IsRegular() && !strings.HasSuffix(e.Name(), ".new") {
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
	}
	if !exists && s.serves("3") {
		return nil, fmt.Errorf("%s has no sm directory, so NFSv3 clients cannot be found; name rpc.statd's state directory with --statd-dir", s.StatdDir)
	}
	return files, nil
}

func (s Server) releaseV3(ctx context.Context, c *Client) error {
	ctx, cancel := context.WithTimeout(ctx, lockdTimeout)
	defer cancel()
	conn, err := listenReserved(s.Net)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // a datagram socket has nothing to flush
	m := c.monitor
	port, err := getPort(ctx, conn, s.Rpcbind, m.program, m.version)
	if err != nil {
		return fmt.Errorf("ask rpcbind for lockd's port: %w", err)
	}
	before, err := s.posixLocks()
	if err != nil {
		return err
	}
	// lockd ignores a state number that it has seen last for this client. Real ones
	// are odd, so an even one cannot mask the client's next real reboot.
	state := 2 + 2*rand.Uint32N(1<<29)
	args := slices.Concat(oncrpc.String(m.name), oncrpc.Words(state), m.cookie)
	if _, err := call(ctx, conn, netip.AddrPortFrom(s.Rpcbind.Addr(), port), m.program, m.version, m.procedure, args); err != nil {
		return fmt.Errorf("notify lockd: %w", err)
	}
	after, err := s.posixLocks()
	if err != nil {
		return err
	}
	for lock, n := range before {
		c.Locks += max(0, n-after[lock])
	}
	return nil
}

// posixLocks counts the byte-range locks that are held on this machine, by their
// description in /proc/locks.
func (s Server) posixLocks() (map[string]int, error) {
	text, err := os.ReadFile(filepath.Join(s.Proc, "locks"))
	if err != nil {
		return nil, fmt.Errorf("list locks: %w", err)
	}
	locks := map[string]int{}
	for line := range strings.Lines(string(text)) {
		if _, lock, _ := strings.Cut(line, ": "); strings.HasPrefix(lock, "POSIX") {
			locks[lock]++
		}
	}
	return locks, nil
}
