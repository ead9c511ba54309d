package agent

import (
	"context"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/storagebeat"
)

// slottedStore is a store with numbered slots. It records the slots that it is given.
type slottedStore struct{ slots []uint16 }

func (n *slottedStore) ReadAll(context.Context) (storagebeat.Contents, error) {
	return storagebeat.Contents{}, storagebeat.ErrNoIdentity
}

func (n *slottedStore) Write(context.Context, storagebeat.RawHeartbeat) error {
	return storagebeat.ErrNoSlot
}

func (n *slottedStore) SetSlot(slot uint16) { n.slots = append(n.slots, slot) }

// slotlessStore hides the SetSlot method of a store.
type slotlessStore struct{ storagebeat.Device }

// A store gets a slot only from an acknowledgement that says that the host is registered.
func TestStoresLearnTheirSlot(t *testing.T) {
	d, store := newDeps(t, 60), &slottedStore{}
	d.Stores = []heartbeat.Store{{Name: "lun1", Device: store}, {Name: "nfs1", Device: slotlessStore{store}}}
	a, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	for _, ack := range []peer.Ack{
		{Slot: 3},                               // not registered
		{Slot: 4, Rejected: "its boot is over"}, // rejected
		{Registered: true, ReportInterval: client.Millis(10)}, // a master that knows no slots
		{Registered: true, Slot: 7},
	} {
		a.report.ApplyAck(ack)
	}
	if len(store.slots) != 1 || store.slots[0] != 7 {
		t.Errorf("the store was given the slots %v, want [7]", store.slots)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	cancel()
	if err := a.Run(ctx); err != nil {
		t.Error(err)
	}
}
