package system

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/haven-ha/haven/storagebeat"
)

// masterOnStore returns an error if the heartbeats on a store show that another host is the master. In a
// cluster of two hosts, a store has the third vote, so the other host can be the master although this one
// cannot reach it over the network.
func (q QuorumRecovery) masterOnStore(ctx context.Context) error {
	for _, s := range q.Config.Heartbeat.Stores {
		if q.OpenStore == nil {
			break
		}
		dev, err := q.OpenStore(s)
		if err != nil {
			return err
		}
		before := q.masterHeartbeats(ctx, dev)
		if len(before) > 0 {
			<-time.After(q.Config.Heartbeat.StaleAfter)
			for host, sequence := range q.masterHeartbeats(ctx, dev) {
				if sequence != before[host] {
					err = fmt.Errorf("the heartbeat of %s on store %s shows that it is the master: the cluster has a quorum, so repair the network instead", host, s.Name)
				}
			}
		}
		if c, ok := dev.(io.Closer); ok {
			_ = c.Close() // It was only read.
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// masterHeartbeats returns the heartbeat sequence number of each other host that claims on this store to be the
// master. The result is empty if the store cannot be read.
func (q QuorumRecovery) masterHeartbeats(ctx context.Context, dev storagebeat.Device) map[string]uint64 {
	ctx, cancel := context.WithTimeout(ctx, q.Config.Heartbeat.IOTimeout)
	defer cancel()
	contents, _ := dev.ReadAll(ctx)
	masters := map[string]uint64{}
	for _, e := range storagebeat.Dump(contents) {
		if b := e.Heartbeat; b != nil && b.Master == b.Host && b.Host != q.Host {
			masters[e.Host] = b.Sequence
		}
	}
	return masters
}
