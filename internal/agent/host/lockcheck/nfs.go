package lockcheck

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/nfs4"
)

const (
	// maxMounts limits how many mounts are tested.
	maxMounts = 64
	// maxOtherDirs limits ledger.LockTests.OtherDirs.
	maxOtherDirs = 128
)

// NFS is a host's access to its NFS mounts and their servers.
type NFS struct {
	nfs4.Caller
	// Root has the host's proc, sys and etc.
	Root fs.FS
	// UnsafeFile lists the servers that failed the safety test. If empty, they are kept in memory only.
	UnsafeFile string
	// Holding returns the mount points on which VMs with these disks hold locks, and whether some may be missing.
	Holding func(ctx context.Context, disks []string) (points []string, unresolved bool)
	// FollowLinks returns the paths without symbolic links. It is nil on a host that has none.
	FollowLinks func(ctx context.Context, paths []string) (map[string]string, error)
}

// mounts returns the NFS mounts, without touching them.
func (n *NFS) mounts() []doctor.Mount {
	if n == nil {
		return nil
	}
	mountinfo, _ := fs.ReadFile(n.Root, "proc/self/mountinfo") // On an error no mount is listed, so nothing relies on a lock release.
	return doctor.NFSMounts(string(mountinfo))
}

// nfsTests repeats each stage of the tests only when it is due.
type nfsTests struct {
	lockedMounts   []string
	otherDirs      []string // see ledger.LockTests
	locate, verify schedule
	identities     map[clientKey]*identity
	unsafe         unsafeList
}

// updateNFS brings the NFS part of the results up to date.
func (c *Checker) updateNFS(ctx context.Context, t *nfsTests, mounts []doctor.Mount, in peer.LockInputs, results *ledger.LockTests) {
	if c.d.NFS == nil {
		return
	}
	if t.identities == nil {
		t.unsafe.saved = in.Recorded.Unsafe // The servers that the ledger lists as unsafe stay so if the file cannot be read.
	}
	var holding []string
	if len(mounts) > 0 && c.d.Config.Current().Restart.ReleaseNFSLocks {
		t.locate.runIfDue(func() (unresolved bool) {
			if t.lockedMounts, unresolved = c.d.NFS.Holding(ctx, in.Disks); unresolved { // as while the storage hangs
				for _, m := range results.Mounts {
					t.lockedMounts = append(t.lockedMounts, m.Point)
				}
			} else {
				t.otherDirs = dirsOutside(mounts, in.Disks)
			}
			return unresolved
		}, mounts, in.Disks)
		holding = t.lockedMounts
	}
	t.verify.runIfDue(func() (repeatSoon bool) {
		results.Owners, results.Mounts = t.test(ctx, c.d.NFS, mounts, holding, *results, in.Unsafe)
		return true // Always repeat soon: the test is usually one ping, and failover predictions need a recent result.
	}, mounts, holding, in.Unsafe)
	for _, id := range t.identities {
		if id.retrySoon {
			t.verify.next = time.Time{}
		}
	}
	results.Unsafe = t.unsafe.all()
	results.OtherDirs = nil
	if c.d.Config.Current().Fencing.Lease && len(results.Mounts) < maxMounts {
		results.OtherDirs = t.otherDirs
	}
}

// dirsOutside returns the directories of those disks whose names are not below one of the mounts.
func dirsOutside(mounts []doctor.Mount, disks []string) (dirs []string) {
	for _, disk := range disks {
		below := func(m doctor.Mount) bool { return strings.HasPrefix(disk, m.Point+"/") }
		if !slices.ContainsFunc(mounts, below) {
			dirs = append(dirs, path.Dir(disk))
		}
	}
	slices.Sort(dirs)
	dirs = slices.Compact(dirs)
	return dirs[:min(len(dirs), maxOtherDirs)]
}

// test returns every identity that this host may be using, and the results for the mounts that hold
// disks. last are the previous results of this boot, and reported the servers that other hosts found unsafe.
func (t *nfsTests) test(ctx context.Context, n *NFS, mounts []doctor.Mount, holding []string, last ledger.LockTests, reported []ledger.UnsafeServer) (owners []string, results []ledger.NFSMount) {
	listErr := t.unsafe.sync(n.UnsafeFile)
	whyUnsafe := func(server string) string { return ledger.WhyUnsafe(slices.Concat(t.unsafe.all(), reported), server) }
	identities := map[clientKey]*identity{}
	var tested []*identity // for each result; nil if its server is not called
	for _, m := range mounts {
		result, clients := n.identify(m, last)
		// A mount whose options rule out a lock release still has a client name, which must be listed. The name
		// does not depend on those options, so override them with values that Identify accepts.
		possible, _, _ := nfs4.Identify(n.Root, slices.Concat(m.Options, []string{"sec=sys", "proto=tcp", "xprtsec=none", "addr=192.0.2.1"}))
		for _, c := range slices.Concat(clients, possible) {
			owners = append(owners, c.Owner)
		}
		if !slices.Contains(holding, m.Point) || len(results) == maxMounts {
			continue
		}
		var id *identity
		switch {
		case len(clients) == 0, whyUnsafe(result.Server) != "":
		case listErr != nil:
			result.Problem = problemText(listErr)
		default:
			id = t.identityOf(clients, result.Owner)
			id = cmp.Or(identities[id.clientKey], id)
			identities[id.clientKey] = id
		}
		results, tested = append(results, result), append(tested, id)
	}
	t.identities = identities
	t.callServers(ctx, n)
	for i, id := range tested {
		result := &results[i]
		if why := whyUnsafe(result.Server); why != "" {
			result.Owner, result.Problem = "", why
		} else if id != nil {
			result.Owner = id.owner
			if err := cmp.Or(id.unreachable, id.failure); err != nil {
				result.Problem = problemText(err)
			}
		}
	}
	slices.Sort(owners)
	return slices.Compact(owners), results
}

// identityOf returns what the previous tests found for a client, unless its possible names have changed.
func (t *nfsTests) identityOf(clients []nfs4.Client, recordedOwner string) *identity {
	id := &identity{clientKey: clientKey{clients[0].Server, clients[0].Minor}, owner: recordedOwner}
	for _, c := range clients {
		id.candidates = append(id.candidates, c.Owner)
	}
	if known := t.identities[id.clientKey]; known != nil && slices.Equal(known.candidates, id.candidates) {
		return known
	}
	return id
}

// callServers updates all identities, and saves the servers that turn out to be unsafe. The clients of one
// server are tested one after another, so that a server gets no further call once it has answered unexpectedly.
func (t *nfsTests) callServers(ctx context.Context, n *NFS) {
	byServer := map[netip.AddrPort][]*identity{}
	for key, id := range t.identities {
		byServer[key.server] = append(byServer[key.server], id)
	}
	var (
		calls sync.WaitGroup
		mu    sync.Mutex
	)
	for server, identities := range byServer {
		calls.Go(func() {
			for _, id := range identities {
				id.update(ctx, n.Caller)
				if id.serverUnsafe() {
					mu.Lock()
					t.markUnsafe(n, ledger.UnsafeServer{Server: server.String(), Why: problemText(id.failure)})
					delete(t.identities, id.clientKey)
					mu.Unlock()
					return
				}
			}
		})
	}
	calls.Wait()
}

// markUnsafe saves a server that has answered unexpectedly.
func (t *nfsTests) markUnsafe(n *NFS, server ledger.UnsafeServer) {
	t.unsafe.unsaved = append(t.unsafe.unsaved, server)
	_ = t.unsafe.sync(n.UnsafeFile) // The next test tries again, and calls no server until this works.
}

// identify returns the identities that a mount may have. Earlier ones of this boot are among them,
// because the kernel keeps its identity when the host is renamed.
func (n *NFS) identify(m doctor.Mount, last ledger.LockTests) (ledger.NFSMount, []nfs4.Client) {
	clients, address, err := nfs4.Identify(n.Root, m.Options)
	if err != nil {
		return ledger.NFSMount{Point: m.Point, Problem: problemText(err)}, nil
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
