package sim

import (
	"fmt"
	"time"
)

// How many requests a directory store waits for, one after the other, if the file system caches
// nothing. The lab's storage is like that. An NFS client and a block store send fewer.
const (
	nameRequests  = 6 // to read the identity, and to look up an open file meanwhile
	readRequests  = 2 // through an open file
	writeRequests = 3

	readHeartbeatsRequests = 5 + readRequests // all records are opened and read at once
	writeHeartbeatRequests = nameRequests + writeRequests
	writePillRequests      = readHeartbeatsRequests + writeHeartbeatRequests
	checkDiskRequests      = readHeartbeatsRequests // an image is opened and read
)

// DelayStores adds a time to each request that any host sends to a store. One operation is several requests.
func (c *Cluster) DelayStores(each time.Duration) {
	c.recordFault(each > 0, nil, fmt.Sprintf("each storage request takes %s longer", each))
	for _, s := range c.stores {
		s.delay.Store(int64(each))
	}
}

// voteNameRequests returns the requests that precede an access to a block of the vote. For the header,
// the file is looked up: every time, or every five seconds if that is slow.
func (d device) voteNameRequests(block int) int {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	takes := nameRequests * time.Duration(d.s.delay.Load())
	if block > 0 || takes >= 100*time.Millisecond && time.Since(d.s.voteLookedUp[d.l.h.ID]) < 5*time.Second {
		return 0
	}
	d.s.voteLookedUp[d.l.h.ID] = time.Now()
	return nameRequests
}
