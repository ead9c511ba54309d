package diagnose

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// Limits of a lock test. The timeouts are nested: a test includes holding the lock, which includes the
// other hosts' attempts to take it. All are shorter than maxLockHoldTime.
const (
	lockTryTimeout  = 2 * time.Second
	lockHoldTimeout = 4 * time.Second
	lockTestTimeout = 5 * time.Second
	lockTestPeers   = 32 // hosts that try one lock
)

// testLocks tests whether file locks work between hosts, on each shared mount where the examined hosts'
// VMs hold locks. One host holds a lock, and the others try to take it. A result describes the host that
// tries, so if the operator has named hosts to examine, the holder is chosen from the rest.
func (dr *Doctor) testLocks(ctx context.Context, facts []doctor.Facts, named []haven.HostID) []doctor.LockTest {
	ctx, cancel := context.WithTimeout(ctx, lockTestTimeout)
	defer cancel()
	var mounts []string
	var hypervisors []haven.HostID
	holders := map[string]*doctor.Facts{}
	for i := range facts {
		f := &facts[i]
		if f.VMs != nil {
			hypervisors = append(hypervisors, f.Host)
		}
		for _, p := range f.Locks {
			known := holders[p.Mount.Point]
			if !testable(p) || (known != nil && known.ListsLocks) {
				continue
			}
			if holders[p.Mount.Point] = f; known == nil {
				mounts = append(mounts, p.Mount.Point)
			}
		}
	}
	others := slices.DeleteFunc(slices.Clone(dr.d.Config.Current().Hypervisors()), func(id haven.HostID) bool { return slices.Contains(named, id) })
	tests := make([][]doctor.LockTest, len(mounts))
	var wg sync.WaitGroup
	for i, mount := range mounts {
		holder := holders[mount].Host
		if len(named) > 0 && len(others) > 0 {
			holder = others[max(0, slices.Index(others, dr.d.Host))]
		}
		wg.Go(func() { tests[i] = dr.testMount(ctx, mount, holder, hypervisors) })
	}
	wg.Wait()
	return slices.Concat(tests...)
}

func testable(p doctor.LockPlace) bool { return !p.Unresolved && p.Mount.Type != doctor.Sanlock }

func (dr *Doctor) testMount(ctx context.Context, mount string, holder haven.HostID, hypervisors []haven.HostID) (tests []doctor.LockTest) {
	peers := slices.DeleteFunc(slices.Clone(hypervisors), func(id haven.HostID) bool { return id == holder })
	q := peer.LockRequest{Mount: mount, Peers: peers[:min(len(peers), lockTestPeers)]}
	err := errors.New("no second hypervisor was checked")
	if len(peers) > 0 {
		tests, err = dr.d.Peers.HoldLock.Call(ctx, holder, q)
	}
	if err != nil {
		return []doctor.LockTest{{Mount: mount, Holder: holder, Outcome: doctor.LockUntested, Detail: whyUntested(err)}}
	}
	return tests
}

func whyUntested(err error) string {
	if errors.Is(err, haven.ErrNotFound) {
		return "its agent is too old for this test"
	}
	return peer.ShortError(err)
}

// ServeHoldLock locks a new probe file, has the peers try it, and removes it.
func (dr *Doctor) ServeHoldLock(ctx context.Context, _ haven.HostID, q peer.LockRequest) (tests []doctor.LockTest, err error) {
	if len(q.Peers) > lockTestPeers {
		return nil, api.BadRequest(fmt.Errorf("%d peers: at most %d can try a lock", len(q.Peers), lockTestPeers))
	}
	for _, id := range q.Peers {
		if !slices.Contains(dr.d.Config.Current().Hypervisors(), id) || id == dr.d.Host {
			return nil, api.BadRequest(fmt.Errorf("%q is not another hypervisor of this cluster", id))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lockHoldTimeout)
	defer cancel()
	own := doctor.LockTest{Mount: q.Mount, Holder: dr.d.Host, Outcome: doctor.LockUntested}
	dirs, err := dr.probeDirs(ctx, q.Mount)
	if err == nil {
		err = dr.d.Machine.Locks.run(ctx, "hold "+q.Mount, lockJob{Hold: dirs, Owner: string(dr.d.Host)}, func(held peer.LockAnswer) {
			if held.File == "" {
				own.Outcome, own.Detail = held.Outcome, held.Detail
				tests = []doctor.LockTest{own}
				return
			}
			tests = dr.askPeersToTry(ctx, peer.LockRequest{Mount: q.Mount, File: held.File}, q.Peers)
		})
	}
	if err != nil {
		own.Detail = err.Error()
		return []doctor.LockTest{own}, nil
	}
	return tests, nil
}

// askPeersToTry has all peers try the lock concurrently. Each gets its own bytes of the file, so that the
// peers do not conflict with each other.
func (dr *Doctor) askPeersToTry(ctx context.Context, q peer.LockRequest, peers []haven.HostID) []doctor.LockTest {
	tests := make([]doctor.LockTest, len(peers))
	var wg sync.WaitGroup
	for i, id := range peers {
		wg.Go(func() {
			q := q
			q.Slot = i
			tried, err := dr.d.Peers.TryLock.Call(ctx, id, q)
			if err != nil {
				tried = peer.LockAnswer{Outcome: doctor.LockUntested, Detail: whyUntested(err)}
			}
			tests[i] = doctor.LockTest{Mount: q.Mount, Holder: dr.d.Host, Peer: id, Outcome: tried.Outcome, Detail: tried.Detail}
		})
	}
	wg.Wait()
	return tests
}

// ServeTryLock tries the lock on a probe file of the host that asks.
func (dr *Doctor) ServeTryLock(ctx context.Context, from haven.HostID, q peer.LockRequest) (tried peer.LockAnswer, err error) {
	if !strings.HasPrefix(filepath.Base(q.File), lockProbePrefix+string(from)+"@") || filepath.Clean(q.File) != q.File {
		return tried, api.BadRequest(fmt.Errorf("%q is not a probe file of %s", q.File, from))
	}
	if q.Slot < 0 || q.Slot >= lockTestPeers {
		return tried, api.BadRequest(fmt.Errorf("slot %d: want 0 to %d", q.Slot, lockTestPeers-1))
	}
	ctx, cancel := context.WithTimeout(ctx, lockTryTimeout)
	defer cancel()
	dirs, err := dr.probeDirs(ctx, q.Mount)
	if dir := filepath.Dir(q.File); err == nil && !slices.Contains(dirs, dir) {
		err = fmt.Errorf("%s holds neither a store nor disks of VMs on this host", dir)
	}
	if err == nil {
		err = dr.d.Machine.Locks.run(ctx, "try "+q.Mount, lockJob{Try: q.File, Slot: q.Slot}, func(answer peer.LockAnswer) { tried = answer })
	}
	if err != nil {
		return peer.LockAnswer{Outcome: doctor.LockUntested, Detail: err.Error()}, nil
	}
	return tried, nil
}

// probeDirs returns where a probe file may be on a mount, best first. It fails unless
// protected VMs hold locks on that mount.
func (dr *Doctor) probeDirs(ctx context.Context, mount string) ([]string, error) {
	m := dr.d.Machine
	if m == nil || m.Locks == nil {
		return nil, errors.New("its agent cannot run the test")
	}
	places := m.lockPlaces(ctx, dr.d.Config.Current(), dr.lockingVMs(""))
	i := slices.IndexFunc(places, func(p LockPlace) bool { return p.Mount.Point == mount && testable(p.LockPlace) })
	if i < 0 {
		return nil, errors.New("on this host it is not a shared mount with disks of protected VMs")
	}
	dirs := []string{mount}
	mountinfo := m.readText("proc/self/mountinfo")
	for _, s := range dr.d.Config.Current().Heartbeat.Stores {
		if at := MountOfStore(doctor.Store{Type: s.Type, Place: s.Location()}, mountinfo); at != nil && at.Point == mount {
			dirs = append(dirs, filepath.Clean(s.Location()))
		}
	}
	if !slices.Contains(dirs, places[i].dir) {
		dirs = append(dirs, places[i].dir)
	}
	return dirs, nil
}
