package lockcheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/doctor"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/nfs4"
)

const (
	// verifyTimeout bounds the test of one mount.
	verifyTimeout = 5 * time.Second
	// maxMounts limits how many mounts are tested.
	maxMounts = 64
)

// NFS is a host's access to its NFS mounts and their servers.
type NFS struct {
	nfs4.Caller
	// Root has the host's proc, sys and etc.
	Root fs.FS
	// Holding returns the mount points on which VMs with these disks hold locks, and whether some may be missing.
	Holding func(ctx context.Context, disks []string) (points []string, unresolved bool)
}

// mounts returns the NFS mounts, without touching them.
func (n *NFS) mounts() []doctor.Mount {
	if n == nil {
		return nil
	}
	mountinfo, _ := fs.ReadFile(n.Root, "proc/self/mountinfo") // Without it, no release is counted on.
	return doctor.NFSMounts(string(mountinfo))
}

// nfsTests repeats each stage of the tests only when it is due.
type nfsTests struct {
	holding        []string
	locate, verify schedule
}

// updateNFS brings the NFS part of the results up to date.
func (c *Checker) updateNFS(ctx context.Context, t *nfsTests, mounts []doctor.Mount, disks []string, results *ledger.LockTests) {
	var holding []string
	if len(mounts) > 0 && c.d.Config.Current().Restart.ReleaseNFSLocks {
		t.locate.run(func() (unresolved bool) {
			if t.holding, unresolved = c.d.NFS.Holding(ctx, disks); unresolved { // as while the storage hangs
				for _, m := range results.Mounts {
					t.holding = append(t.holding, m.Point)
				}
			}
			return unresolved
		}, mounts, disks)
		holding = t.holding
	}
	t.verify.often = true // It is one call, and a prediction must not rest on an old result.
	t.verify.run(func() (failed bool) {
		results.Owners, results.Mounts, failed = c.d.NFS.test(ctx, mounts, holding, *results)
		return failed
	}, mounts, holding)
}

// test returns every identity that this host may be using, and the results for the mounts that hold
// disks. last are the previous results of this boot. retry is set if a repeat may do better.
func (n *NFS) test(ctx context.Context, mounts []doctor.Mount, holding []string, last ledger.LockTests) (owners []string, results []ledger.NFSMount, retry bool) {
	var candidates [][]nfs4.Client
	for _, m := range mounts {
		result, clients := n.identify(m, last)
		// A mount that allows no release uses an identity too. It does not depend on these options.
		possible, _, _ := nfs4.Identify(n.Root, slices.Concat(m.Options, []string{"sec=sys", "proto=tcp", "xprtsec=none", "addr=192.0.2.1"}))
		for _, c := range slices.Concat(clients, possible) {
			owners = append(owners, c.Owner)
		}
		if slices.Contains(holding, m.Point) && len(results) < maxMounts {
			results, candidates = append(results, result), append(candidates, clients)
		}
	}
	var tests sync.WaitGroup
	for i, clients := range candidates {
		if len(clients) > 0 {
			tests.Go(func() { n.verify(ctx, &results[i], clients) })
		}
	}
	tests.Wait()
	slices.Sort(owners)
	return slices.Compact(owners), results, slices.ContainsFunc(results, func(m ledger.NFSMount) bool { return m.Server != "" && m.Problem != "" })
}

// identify returns the identities that a mount may have. Earlier ones of this boot are among them,
// because the kernel keeps its identity when the host is renamed.
func (n *NFS) identify(m doctor.Mount, last ledger.LockTests) (ledger.NFSMount, []nfs4.Client) {
	clients, address, err := nfs4.Identify(n.Root, m.Options)
	if err != nil {
		return ledger.NFSMount{Point: m.Point, Problem: problem(err)}, nil
	}
	result := ledger.NFSMount{Point: m.Point, Server: clients[0].Server.String(), Minor: clients[0].Minor}
	if address.IsValid() {
		result.Address = address.String()
	}
	for _, l := range last.Mounts {
		if l.Server == result.Server && l.Minor == result.Minor && l.Owner != "" {
			result.Owner = l.Owner
		}
	}
	for _, owner := range last.Owners {
		earlier := nfs4.Client{Server: clients[0].Server, Minor: result.Minor, Owner: owner}
		if strings.HasPrefix(owner, fmt.Sprintf("Linux NFSv4.%d ", result.Minor)) && !slices.Contains(clients, earlier) {
			clients = append(clients, earlier)
		}
	}
	return result, clients
}

// verify asks the server which of the identities it knows. If it knows several, one may be another
// machine's, so none is used (P11).
func (n *NFS) verify(ctx context.Context, m *ledger.NFSMount, candidates []nfs4.Client) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	var known []string
	for _, c := range candidates {
		if err := n.Verify(ctx, c); err == nil {
			known = append(known, c.Owner)
		} else if !errors.Is(err, nfs4.ErrUnknownClient) {
			m.Problem = problem(err)
			return
		}
	}
	switch len(known) {
	case 0:
		m.Problem = fmt.Sprintf("the server does not know the client %q; if the host was renamed after it mounted the storage, reboot it", candidates[0].Owner)
	case 1:
		m.Owner = known[0]
	default:
		m.Owner, m.Problem = "", fmt.Sprintf("the server knows both %q and %q, and Haven cannot tell which of them is this host", known[0], known[1])
	}
}
