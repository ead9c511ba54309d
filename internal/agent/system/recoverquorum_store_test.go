package system

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// oneHeartbeat is a store with the heartbeat of host b, which advances by step at each read.
type oneHeartbeat struct {
	storagebeat.Device
	master         haven.HostID
	sequence, step uint64
}

func (s *oneHeartbeat) ReadAll(context.Context) (storagebeat.Contents, error) {
	s.sequence += s.step
	b := storagebeat.Heartbeat{
		Store: storagebeat.StoreID{1}, Host: "b", Writer: storagebeat.WriterAgent, Boot: "boot", State: "state",
		Incarnation: 1, Sequence: 1 + s.sequence, Interval: time.Second, Master: s.master,
	}
	data, err := storagebeat.Encode(b)
	return storagebeat.Contents{Identity: storagebeat.Identity{ID: b.Store}, Heartbeats: []storagebeat.RawHeartbeat{{Host: b.Host, Writer: b.Writer, Data: data}}}, err
}

func TestQuorumRecoverySeesAMasterOnTheStore(t *testing.T) {
	cfg := &config.Config{Heartbeat: config.Heartbeat{StaleAfter: 4 * time.Second, IOTimeout: time.Second, Stores: []config.Store{{Name: "nfs1"}}}}
	for store, refused := range map[oneHeartbeat]bool{{master: "b", step: 1}: true, {master: "b"}: false, {step: 1}: false} {
		synctest.Test(t, func(t *testing.T) {
			q := QuorumRecovery{Config: cfg, Host: "a", OpenStore: func(config.Store) (storagebeat.Device, error) { return &store, nil }}
			if err := q.masterOnStore(t.Context()); (err != nil) != refused {
				t.Errorf("%+v: %v", store, err)
			}
		})
	}
}
