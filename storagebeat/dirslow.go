package storagebeat

import (
	"sync"
	"time"
)

// One operation on a directory is many requests: each element of a path may need one. If they took
// turns on slow storage, heartbeats would time out long before guests notice anything. So independent
// requests overlap there. On fast storage, that would only cost threads.

// slowStep is how long a read of the identity, or a write of a record, takes on slow storage.
const slowStep = 30 * time.Millisecond

// dirSpeed is how long those steps last took.
type dirSpeed struct {
	adapts          bool // if not, the storage never counts as slow
	identity, write time.Duration
}

// unknownSpeed counts as slow, because the previous process may have been ended for a timeout.
func unknownSpeed() dirSpeed { return dirSpeed{adapts: true, identity: slowStep} }

func (s dirSpeed) slow() bool { return s.adapts && max(s.identity, s.write) >= slowStep }

// identifyAnd checks which store this is, and then runs steps that write nothing and do not depend on
// each other. On slow storage, all run at once. Their results are void after an error.
func (d *dirStore) identifyAnd(steps ...func()) (Identity, error) {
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
		d.drop()
		return Identity{}, err
	}
	replaced := id != before && before != Identity{}
	if replaced {
		d.drop()
	}
	d.id = id
	if !overlap || replaced {
		for _, step := range steps {
			step()
		}
	}
	return id, nil
}
