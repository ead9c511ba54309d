package storagebeat

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/sys/blockio"
)

const lookupTakes = time.Second / 2

// slowFiles delays every call that looks up a name.
type slowFiles struct{ osFiles }

func (f slowFiles) open(path string, mode blockio.Mode) (file, error) {
	time.Sleep(lookupTakes)
	return f.osFiles.open(path, mode)
}

func (f slowFiles) identity(store string) ([]byte, error) {
	time.Sleep(lookupTakes)
	return f.osFiles.identity(store)
}

func (f slowFiles) names(dir string, limit int) ([]string, error) {
	time.Sleep(lookupTakes)
	return f.osFiles.names(dir, limit)
}

func slowStore(t *testing.T) (*dirStore, StoreID) {
	t.Helper()
	path, id := makeStore(t, "prod")
	d := newDirStore(path, "prod")
	d.fs, d.speed = slowFiles{}, unknownSpeed()
	t.Cleanup(d.closeFiles)
	return d, id.ID
}

func TestSlowDirOverlapsItsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, id := slowStore(t)
		read := func(heartbeats int, lookups time.Duration) {
			t.Helper()
			begun := time.Now()
			c, err := d.readAll()
			if took := time.Since(begun); err != nil || c.Identity.ID != id || len(c.Heartbeats) != heartbeats || took != lookups*lookupTakes {
				t.Errorf("read %d of %d heartbeats in %s, want %s: %v", len(c.Heartbeats), heartbeats, took, lookups*lookupTakes, err)
			}
		}
		put(t, d, heartbeatOf(id, "kvm-01", WriterAgent, 1))
		put(t, d, heartbeatOf(id, "kvm-01", WriterHelper, 1))
		read(2, 2)
		read(2, 1)
		put(t, d, heartbeatOf(id, "kvm-02", WriterAgent, 1))
		read(3, 2)
		read(3, 1)
	})
}

func TestSlowDirNoticesADeletedVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := slowStore(t)
		header := make([]byte, VoteBlockSize)
		header[0] = 'H'
		if err := d.WriteBlocks(t.Context(), 0, header); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		if got, err := d.ReadBlocks(t.Context(), 0, 1); err != nil || got[0] != 'H' || time.Since(begun) > 0 {
			t.Errorf("the header just after a lookup: %.1q after %s, %v", got, time.Since(begun), err)
		}
		if err := os.Remove(d.heartbeatPath(votesName)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(lookupValidFor)
		if got, err := d.ReadBlocks(t.Context(), 0, 1); err != nil || got[0] != 0 {
			t.Errorf("the header of a deleted vote: %.1q, %v", got, err)
		}
	})
}
