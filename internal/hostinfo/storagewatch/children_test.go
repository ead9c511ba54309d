package storagewatch

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/storagebeat"
)

func TestSlowProbesReuseTheirChildren(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mounts = 3
		pool := newSystem(t).children
		// childrenUsed probes all mounts at once, in 50 rounds.
		childrenUsed := func(probeTakes time.Duration) int {
			var mu sync.Mutex
			used := map[*storagebeat.Child]bool{}
			probe := func(child *storagebeat.Child) error {
				time.Sleep(probeTakes)
				mu.Lock()
				defer mu.Unlock()
				used[child] = true
				return nil
			}
			for range 50 {
				var round sync.WaitGroup
				for range mounts {
					round.Go(func() {
						if err := pool.use(probe); err != nil {
							t.Error(err)
						}
					})
				}
				round.Wait()
				time.Sleep(3 * time.Second)
			}
			return len(used)
		}
		if n := childrenUsed(time.Second); n != mounts {
			t.Errorf("slow probes of %d mounts used %d children", mounts, n)
		}
		childrenUsed(time.Millisecond)
		if n := childrenUsed(time.Millisecond); n != 1 || len(pool.idle) != 1 {
			t.Errorf("fast probes used %d children and left %d, want one", n, len(pool.idle))
		}
	})
}
