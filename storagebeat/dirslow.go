package storagebeat

import (
	"sync"
	"time"
)

// One operation on a directory store sends many requests to the file server, up to one for
// each element of a path. If they ran one after another on slow storage, heartbeats would time
// out long before guests notice anything. So independent requests run concurrently when the
// storage is slow. On fast storage they run in sequence, which needs fewer threads.

// slowStep is the duration of an identity read or a record write from which the storage counts as slow.
const slowStep = 30 * time.Millisecond

// dirSpeed holds the durations of the last identity read and the last record write.
type dirSpeed struct {
	adapts          bool // if not, the storage never counts as slow
	identity, write time.Duration
}

// unknownSpeed returns the initial speed. It counts as slow, because the previous child
// process may have been killed after a timeout.
func unknownSpeed() dirSpeed { return dirSpeed{adapts: true, identity: slowStep} }

func (s dirSpeed) slow() bool { return s.adapts && max(s.identity, s.write) >= slowStep }

// verifyIdentityAndRun reads and verifies the store's identity, and runs steps, which must write
// nothing and not depend on each other. On slow storage, all of this runs concurrently.
// After an error, the caller must discard the results of the steps.
func (d *dirStore) verifyIdentityAndRun(steps ...func()) (Identity, error) {
	overlap, before := d.speed.slow(), d.id
	var running sync.WaitGroup
	if overlap {
		for _, step := range steps {
			running.Go(step)
		}
	}
	begun := time.Now()
	id, err := d.loadIdentity()
	took := time.Since(begun)
	running.Wait()
	d.speed.identity = took
	if err != nil {
		d.closeFiles()
		return Identity{}, err
	}
	replaced := id != before && before != Identity{}
	if replaced {
		d.closeFiles()
	}
	d.id = id
	if !overlap || replaced {
		for _, step := range steps {
			step()
		}
	}
	return id, nil
}
