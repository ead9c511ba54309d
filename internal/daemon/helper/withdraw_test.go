package helper

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

func TestWithdrawalRulesOutNoVM(t *testing.T) {
	last := storagebeat.Heartbeat{Sequence: 7, Watchdog: time.Minute, VMs: []haven.VMID{"a", "b"}, Complete: true, Releasing: true}
	for complete, want := range map[bool][]haven.VMID{true: {"b", "c"}, false: {"a", "b", "c"}} {
		got := withoutDeadline(last, storagebeat.Heartbeat{VMs: []haven.VMID{"b", "c"}, Complete: complete})
		if got.Watchdog != 0 || got.Sequence <= last.Sequence+1 || got.Complete || got.Releasing || !slices.Equal(got.VMs, want) {
			t.Errorf("with a helper's list that is complete: %v, got %+v", complete, got)
		}
	}
}

// fixedStore always has the same contents, and counts the writes.
type fixedStore struct {
	storagebeat.Device
	contents storagebeat.Contents
	writes   int
}

func (s *fixedStore) ReadAll(context.Context) (storagebeat.Contents, error) { return s.contents, nil }

func (s *fixedStore) Write(context.Context, storagebeat.RawHeartbeat) error {
	s.writes++
	return nil
}

func TestMirroredStoreConfirmsNoWithdrawal(t *testing.T) {
	const boot = "11111111-2222-3333-4444-555555555555"
	for _, tt := range []struct {
		mirror   string
		deadline time.Duration
		writes   int
	}{{"", time.Minute, 1}, {"", 0, 0}, {"DRBD", time.Minute, 0}, {"DRBD", 0, 0}} {
		last := storagebeat.Heartbeat{
			Store: storagebeat.StoreID{1}, Host: "h1", Writer: storagebeat.WriterAgent, Boot: boot, State: "state",
			Incarnation: 1, Sequence: 7, Interval: time.Second, Watchdog: tt.deadline,
		}
		data, err := storagebeat.Encode(last)
		if err != nil {
			t.Fatal(err)
		}
		store := &fixedStore{contents: storagebeat.Contents{
			Identity: storagebeat.Identity{ID: last.Store}, Mirror: tt.mirror,
			Heartbeats: []storagebeat.RawHeartbeat{{Host: last.Host, Writer: last.Writer, Data: data}},
		}}
		b := &Heartbeats{host: last.Host, boot: boot, open: func(config.Store) (storagebeat.Device, error) { return store, nil }}
		err = b.withdrawOn(t.Context(), config.Store{}, func(string) bool { return true })
		if (err == nil) != (tt.mirror == "") || store.writes != tt.writes {
			t.Errorf("%+v: %d writes, %v", tt, store.writes, err)
		}
	}
}
