package paths

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// standardMTU is Ethernet's. Only paths with a larger one are tested.
	standardMTU = 1500
	// mtuTestEvery is the pause between tests while all of them pass.
	mtuTestEvery = 30 * time.Second
)

// RunMTUTests tests whether jumbo frames reach the next hosts in the list, until ctx ends. Haven's own calls do not
// show that, because they use small packets. Migrations and storage need the large ones.
func (m *Monitor) RunMTUTests(ctx context.Context) {
	var failedBefore []peer.JumboPath
	for pause := checkEvery; sleep.For(ctx, pause); {
		failed := m.testJumboPaths(ctx)
		// A single failure may come from a host that stalled for some seconds.
		broken := slices.DeleteFunc(slices.Clone(failed), func(p peer.JumboPath) bool { return !slices.Contains(failedBefore, p) })
		m.brokenJumbo.Store(&broken)
		if failedBefore, pause = failed, mtuTestEvery; len(failed) > 0 {
			pause = checkEvery
		}
	}
}

// testJumboPaths returns the paths that drop large packets.
func (m *Monitor) testJumboPaths(ctx context.Context) (failed []peer.JumboPath) {
	paths, port := m.jumboPaths(), m.d.Config.Current().API.Port
	drops := make([]haven.Tri, len(paths))
	var tests sync.WaitGroup
	for i, p := range paths {
		tests.Go(func() {
			drops[i] = tlsmux.DropsLargePackets(ctx, m.d.Net, m.d.Credentials, p.Host, members.HostPort(p.Address, port))
		})
	}
	tests.Wait()
	for i, p := range paths {
		if drops[i] == haven.Yes {
			failed = append(failed, p)
		}
	}
	return failed
}

// jumboPaths returns the paths with jumbo frames to the next few hosts that have any.
func (m *Monitor) jumboPaths() (paths []peer.JumboPath) {
	cfg, all := m.d.Config.Current(), m.d.Hosts.All()
	own, _ := slices.BinarySearch(all, m.d.Host)
	for i, hosts := 1, 0; i < len(all) && hosts < neighbours; i++ {
		id, before := all[(own+i)%len(all)], len(paths)
		for _, addr := range cfg.Hosts[id].Addresses() {
			if mtu := m.d.PathMTU(addr); mtu > standardMTU {
				paths = append(paths, peer.JumboPath{Host: id, Address: addr, MTU: mtu})
			}
		}
		if len(paths) > before {
			hosts++
		}
	}
	return paths
}

// BrokenJumboPaths returns the paths from this host that drop large packets. The caller must not modify the slice.
func (m *Monitor) BrokenJumboPaths() []peer.JumboPath {
	if broken := m.brokenJumbo.Load(); broken != nil {
		return *broken
	}
	return nil
}
