package lockcheck

import (
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// askInterval is how often a non-voter, which has no copy of the ledger, asks the master for its inputs.
const askInterval = 10 * time.Second

// diskIndex lists the disks in the ledger. The master answers all hosts from one pass over the VMs.
type diskIndex struct {
	mu         sync.Mutex
	at         ledger.Position
	built      time.Time
	byHost     map[haven.HostID][]string
	firstByDir map[string]string // the alphabetically first disk in each directory
}

// disksToTest returns the disks whose storage a host should test: those of its own VMs, and one disk from each
// directory that any VM uses. The latter make a host test an NFS server before it runs a VM from that server,
// and also if it would only contact the server to release another host's locks.
func (x *diskIndex) disksToTest(s *ledger.State, at ledger.Position, host haven.HostID, allDirs bool) []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if at != x.at && time.Since(x.built) >= pollInterval/2 {
		x.at, x.built, x.byHost, x.firstByDir = at, time.Now(), map[haven.HostID][]string{}, map[string]string{}
		for _, vm := range s.VMs {
			x.byHost[vm.Owner] = append(x.byHost[vm.Owner], vm.Facts.Needs.Disks...)
			for _, disk := range vm.Facts.Needs.Disks {
				if dir, _ := path.Split(disk); x.firstByDir[dir] == "" || disk < x.firstByDir[dir] {
					x.firstByDir[dir] = disk
				}
			}
		}
	}
	disks := slices.Clone(x.byHost[host])
	if allDirs || len(x.firstByDir) <= maxMounts { // With a directory for each VM, an answer would be too large.
		disks = slices.AppendSeq(disks, maps.Values(x.firstByDir))
	}
	slices.Sort(disks)
	return slices.Compact(disks)
}

// fromLedger returns what a host needs from the ledger to run its lock tests. It returns the zero value if the
// ledger could not record that host's results.
func (c *Checker) fromLedger(host haven.HostID, withDisks bool) (in peer.LockInputs) {
	c.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		if h := s.Hosts[host]; h != nil && !h.ConfirmedOff() {
			in = peer.LockInputs{Boot: h.Boot, Slot: int(h.Slot), Recorded: h.LockTests, Level: s.Level}
			if withDisks {
				in.Unsafe = s.UnsafeServers(host)
				in.Disks = c.disks.disksToTest(s, at, host, host == c.d.Host)
			}
		}
	})
	return in
}

// ServeInputs answers a non-voter. It fails unless this agent is the master.
func (c *Checker) ServeInputs(_ context.Context, from haven.HostID, _ peer.None) (peer.LockInputs, error) {
	if c.d.Consensus.Leading() == nil {
		return peer.LockInputs{}, haven.ErrNotMaster
	}
	return c.fromLedger(from, true), nil
}

// updateInputs reads this host's inputs from its ledger, or asks the master if that is due.
func (c *Checker) updateInputs(ctx context.Context, t *loopState, mounted bool) {
	if c.d.Consensus.Election.Votes() {
		t.in = c.fromLedger(c.d.Host, mounted)
		return
	}
	master, known := c.d.Consensus.Master()
	if !known || time.Since(t.asked) < askInterval || (!mounted && len(c.d.Config.Current().LockRelease) == 0) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	t.asked = time.Now()
	t.in, _ = c.d.Peers.LockInputs.Call(ctx, master, peer.None{}) // Without a master nothing could be recorded.
}
